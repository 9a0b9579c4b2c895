#!/bin/bash
# Two Patroni with PostgreSQL: elect, replicate, switch over, and fail over when the leader's lease ends.
# As root it runs them as the user postgres; that user must be able to run the Python in $TOOLS.
. "$(dirname "$0")/lib.sh"
bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -1)
as=(); [ "$(id -u)" != 0 ] || { as=(setpriv --reuid postgres --regid postgres --clear-groups); chown postgres "$WORK"; }
export HOME=$WORK; cd "$WORK"
python=$TOOLS/py/bin/python
for n in 0 1; do
    cat >"$WORK/p$n.yml" <<END
scope: judge$$
name: p$n
etcd3: {hosts: ["$ADDRESS"]}
restapi: {listen: "127.0.0.1:$((PORT + n))", connect_address: "127.0.0.1:$((PORT + n))"}
watchdog: {mode: "off"}
bootstrap: {dcs: {ttl: 20, loop_wait: 2, retry_timeout: 3}, initdb: [no-sync]}
postgresql:
  listen: 127.0.0.1:$((PORT + 2 + n))
  connect_address: 127.0.0.1:$((PORT + 2 + n))
  bin_dir: $bin
  data_dir: $WORK/data$n
  pgpass: $WORK/pgpass$n
  parameters: {unix_socket_directories: "$WORK"}
  pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust", "local all all trust"]
  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: unused}}
END
done
is() { curl -sf "http://127.0.0.1:$((PORT + $1))/$2"; }
sql() { "$bin/psql" -h 127.0.0.1 -p $((PORT + 2 + $1)) -U postgres -qAtc "$2"; }
has() { [ "$(sql "$1" 'select count(*) from t')" = "$2" ]; }
patronictl() { "$python" -c 'from patroni.ctl import ctl; ctl()' -c "$WORK/p0.yml" "$@"; }
start p0 "${as[@]}" "$python" -m patroni "$WORK/p0.yml"; within 60 is 0 primary
start p1 "${as[@]}" "$python" -m patroni "$WORK/p1.yml"; within 60 is 1 replica
sql 0 'create table t (n int); insert into t values (1)'; within 20 has 1 1
sleep 4; patronictl list
patronictl switchover --leader p0 --candidate p1 --force >/dev/null; within 40 is 1 primary; within 40 is 0 replica
sql 1 'insert into t values (2)'; within 30 has 0 2
postmaster=$(head -1 "$WORK/data1/postmaster.pid"); killed=$SECONDS
kill -9 "${STARTED[1]}"; kill -QUIT "$postmaster"
within 60 is 0 primary; echo "failed over after $((SECONDS - killed)) s"
within 10 sql 0 'insert into t values (3)'; has 0 3
! grep -E 'watchprefix failed|Etcd3Error' "$WORK/p0.log"
