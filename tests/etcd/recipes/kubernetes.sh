#!/bin/bash
# kube-apiserver alone, and kubectl: create, page, watch, update, delete, a custom resource, compaction, restart.
. "$(dirname "$0")/lib.sh"
openssl genrsa -out "$WORK/sa.key" 2048 2>/dev/null
token=$(openssl rand -hex 16); echo "$token,admin,1,system:masters" >"$WORK/tokens"
k() { "$TOOLS/k8s/bin/kubectl" --kubeconfig /dev/null --cache-dir "$WORK/cache" -s "https://127.0.0.1:$PORT" --insecure-skip-tls-verify --token "$token" "$@"; }
serve() {
    start apiserver "$TOOLS/k8s/bin/kube-apiserver" --etcd-servers "$URL" --etcd-prefix /registry-$$ --etcd-compaction-interval 5s \
        --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port "$PORT" --endpoint-reconciler-type none \
        --cert-dir "$WORK/certs" --token-auth-file "$WORK/tokens" --authorization-mode RBAC --service-cluster-ip-range 127.77.0.0/24 \
        --service-account-issuer "https://127.0.0.1:$PORT" --service-account-key-file "$WORK/sa.key" --service-account-signing-key-file "$WORK/sa.key"
    within 120 k get --raw /readyz
}
serve; echo "ready after $SECONDS s"
k create namespace judge
k -n judge apply --validate=strict -f "$(dirname "$0")/../../../src/package/statefulset.yaml"
version=$(k get --raw /api/v1/namespaces/judge/configmaps | jq -r .metadata.resourceVersion)
start watch curl -sNk -H "Authorization: Bearer $token" "https://127.0.0.1:$PORT/api/v1/namespaces/judge/configmaps?watch=1&resourceVersion=$version"
jq -n '{apiVersion:"v1",kind:"List",items:[range(30)|{apiVersion:"v1",kind:"ConfigMap",metadata:{name:"c\(.)"},data:{a:"1"}}]}' | k -n judge create -f - >/dev/null
same "$(k -n judge get configmaps --chunk-size 7 -o name | wc -l)" 30
k -n judge get configmap c0 -o json >"$WORK/stale.json"
k -n judge patch configmap c0 -p '{"data":{"a":"2"}}'
(k replace -f "$WORK/stale.json" 2>&1 || true) | grep 'has been modified' >/dev/null
k -n judge delete configmap c1
within 10 grep -q DELETED "$WORK/watch.log"
same "$(jq -r .type "$WORK/watch.log" | uniq -c | xargs)" '30 ADDED 1 MODIFIED 1 DELETED'
# The largest ConfigMap that Kubernetes allows: 1 MiB of data.
head -c $((1024 * 1024)) /dev/zero | tr '\0' x >"$WORK/big"
k -n judge create configmap big --from-file "$WORK/big"; k -n judge label configmap big seen=yes; k -n judge delete configmap big
# Events have leases, and no watch cache.
jq -n '{apiVersion:"v1",kind:"List",items:[range(5)|{apiVersion:"v1",kind:"Event",metadata:{name:"e\(.)"},involvedObject:{namespace:"judge"}}]}' | k -n judge create -f - >/dev/null
same "$(k -n judge get events --chunk-size 2 -o name | wc -l)" 5
jq -n '{apiVersion:"apiextensions.k8s.io/v1",kind:"CustomResourceDefinition",metadata:{name:"cats.margay.test"},spec:{group:"margay.test",scope:"Cluster",
    names:{plural:"cats",kind:"Cat"},versions:[{name:"v1",served:true,storage:true,schema:{openAPIV3Schema:{type:"object"}}}]}}' | k create -f -
k wait --for condition=established crd/cats.margay.test
cat() { echo '{"apiVersion":"margay.test/v1","kind":"Cat","metadata":{"name":"margay"}}' | k create -f -; }; within 20 cat
expired() { (k get --raw "/api/v1/namespaces/judge/events?resourceVersion=$version&resourceVersionMatch=Exact" 2>&1 || true) | grep 'too old'; }; within 30 expired
# Consistent lists must come from the cache, which takes answers to progress requests.
k get --raw /metrics | awk '/^apiserver_watch_cache_consistent_read_total/ { if (/fallback="false"/ && /success="true"/) good += $2; else bad += $2 }
    END { print good + 0, "consistent reads from the cache,", bad + 0, "not"; exit !(good > 0 && bad == 0) }'
kill -9 "${STARTED[0]}"; wait "${STARTED[0]}" 2>/dev/null || true; STARTED=("${STARTED[@]:1}")
serve
same "$(k -n judge get configmaps -o name | wc -l)" 29
within 20 k get cat margay
