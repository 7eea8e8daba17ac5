# raft-demo's three kvstores: docker compose -f examples/raftdemo/compose.yaml up --build
# To send commands interactively, run in a second terminal:
#   docker compose -f examples/raftdemo/compose.yaml run --rm client
x-member: &member
  image: kvstore
  build: {context: ../.., dockerfile: examples/Containerfile, args: {EXAMPLE: raftdemo/kvstore}}
  restart: on-failure
  stop_grace_period: 5s

services:
  node0:
    <<: *member
    command: ["-id=node0", "-port=:11000", "-raft=node0:12000", "-hjoin=:13000", "-dir=/data"]
    ports: ["127.0.0.1:11000:11000", "127.0.0.1:12000:12000", "127.0.0.1:13000:13000"]
    volumes: ["node0:/data"]
  node1:
    <<: *member
    command: ["-id=node1", "-port=:11001", "-raft=node1:12001", "-join=node0:13000", "-dir=/data"]
    ports: ["127.0.0.1:11001:11001", "127.0.0.1:12001:12001"]
    volumes: ["node1:/data"]
  node2:
    <<: *member
    command: ["-id=node2", "-port=:11002", "-raft=node2:12002", "-join=node0:13000", "-dir=/data"]
    ports: ["127.0.0.1:11002:11002", "127.0.0.1:12002:12002"]
    volumes: ["node2:/data"]

  client:
    image: kvstore-client
    build: {context: ../.., dockerfile: examples/Containerfile, args: {EXAMPLE: raftdemo/client}}
    profiles: [client]
    command: ["-config=/client-config.toml"]
    volumes: ["./compose-client.toml:/client-config.toml:ro"]

volumes:
  node0: {}
  node1: {}
  node2: {}
