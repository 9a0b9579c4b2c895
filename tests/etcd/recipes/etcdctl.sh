#!/bin/bash
# etcdctl: keys, old revisions, txn, watch, compaction, leases, lock, status. ETCDCTL names another build.
. "$(dirname "$0")/lib.sh"
k=/etcdctl/$$
r=$(ctl put $k/a 1 -w json | jq .header.revision)
ctl put $k/a 2 >/dev/null; ctl put $k/b 3 >/dev/null
same "$(ctl get $k/a --rev "$r" --print-value-only)" 1
same "$(ctl get $k/ --prefix --limit 1 -w json | jq -c '[.count, .more]')" '[2,true]'
same "$(printf 'value("%s") = "2"\n\nput %s 4\n\n\n' $k/a $k/c | ctl txn | sed -n 1p)" SUCCESS
start watch "${CTL[@]}" watch $k/ --prefix --rev "$r"
same "$(ctl del $k/b)" 1
within 10 grep -q DELETE "$WORK/watch.log"; same "$(grep -c PUT "$WORK/watch.log")" 4
ctl compaction "$(ctl get $k/a -w json | jq .header.revision)" >/dev/null
(ctl get $k/a --rev "$r" 2>&1 || true) | grep 'required revision has been compacted' >/dev/null
lease=$(ctl lease grant 2 | cut -d' ' -f2)
ctl put $k/leased x --lease "$lease" >/dev/null; ctl lease keep-alive --once "$lease" >/dev/null
ctl lease timetolive --keys "$lease" | grep $k/leased >/dev/null
gone() { [ -z "$(ctl get $k/leased)" ]; }; within 10 gone
same "$(ctl lock $k/lock echo held)" held
ctl endpoint status; ctl endpoint health; ctl member list
