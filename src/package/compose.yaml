# Three nodes on one host, each with a door for the clients of etcd. They have no TLS: whoever reaches their network
# can do everything.
#
#   echo FOUND_UNTIL=$(date -u -d '1 hour' +%FT%TZ) > .env     # once
#   docker compose up -d
#   etcdctl put greeting hello
#
# After that time, a node refuses an empty volume. So lost volumes never turn into an empty store.
name: margay

x-node: &node
  image: localhost/margay:0.1.3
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
    MARGAY_ETCD_LISTEN: "[::]:2379"
    MARGAY_ETCD_OPTIONS: --insecure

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
