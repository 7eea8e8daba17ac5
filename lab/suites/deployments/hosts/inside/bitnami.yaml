# A compose file as users write it for Bitnami's image.
services:
  etcd:
    image: ${IMAGE}
    mem_limit: 256m
    environment: {ETCD_ROOT_PASSWORD: secret, ETCD_ENABLE_V2: "true"}
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data:/bitnami/etcd"]
    healthcheck:
      {test: [CMD, /opt/bitnami/scripts/etcd/healthcheck.sh], interval: 3s, start_period: 1m}
volumes:
  data: {}
