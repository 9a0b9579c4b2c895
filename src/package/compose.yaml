# Three nodes on one host, each with a door for the clients of etcd. All ports need a certificate, except for health
# probes. Run these commands once:
#
#   docker run --rm -u $(id -u) -v "$PWD:/w" localhost/margay:0.2.0 \
#       certs init /w/certs --cluster margay --nodes n1,n2,n3
#   for n in n1 n2 n3; do cat certs/$n.* certs/ca.crt | docker compose run --rm -T $n certs install; done
#   echo FOUND_UNTIL=$(date -u -d '1 hour' +%FT%TZ) > .env
#   docker compose up -d
#   etcdctl --endpoints https://127.0.0.1:2379 --cacert certs/ca.crt --cert certs/root.crt --key certs/root.key put a 1
#
# After the time in FOUND_UNTIL, a node refuses an empty volume. So lost volumes never turn into an empty store.
name: margay

x-node: &node
  image: localhost/margay:0.2.0
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 30s
  environment:
    MARGAY_CLUSTER_NAME: margay
    MARGAY_CLUSTER_NODES: n1,n2,n3
    MARGAY_CLUSTER_FOUND_UNTIL: ${FOUND_UNTIL:-none}
    MARGAY_SHARDS_CORES: anywhere:1
    MARGAY_HTTP_LISTEN: "[::]:7480"
    MARGAY_HTTP_TLS: open-probes
    MARGAY_ETCD_LISTEN: "[::]:2379"

services:
  n1:
    <<: *node
    volumes: [n1:/data]
    ports: ["127.0.0.1:2379:2379", "127.0.0.1:7480:7480"]
  n2:
    <<: *node
    volumes: [n2:/data]
  n3:
    <<: *node
    volumes: [n3:/data]

volumes:
  n1:
  n2:
  n3:
