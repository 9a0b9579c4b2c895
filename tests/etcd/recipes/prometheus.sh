#!/bin/bash
# Prometheus scrapes /metrics of the endpoint; promtool parses and lints it. STRICT=1 makes lint findings a failure.
. "$(dirname "$0")/lib.sh"
bin=$TOOLS/deb/root/usr/bin
lint=0; curl -sf "$URL/metrics" | "$bin/promtool" check metrics 2>"$WORK/lint" || lint=$?
echo "promtool: exit $lint, $(wc -l <"$WORK/lint") findings"
[ $lint = 0 ] || { [ $lint = 3 ] && [ -z "${STRICT:-}" ]; }
echo "scrape_configs: [{job_name: it, scrape_interval: 1s, static_configs: [{targets: ['$ADDRESS']}]}]" >"$WORK/p.yml"
start prometheus "$bin/prometheus" --config.file "$WORK/p.yml" --web.listen-address "127.0.0.1:$PORT" --storage.tsdb.path "$WORK/data"
up() { "$bin/promtool" query instant "http://127.0.0.1:$PORT" 'up == 1' | grep '=> 1'; }; within 40 up
