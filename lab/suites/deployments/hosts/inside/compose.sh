#!/bin/bash
# Runs every compose file under Docker.
# shellcheck source=lab/suites/deployments/hosts/inside/lib.sh
. /mnt/lib.sh || exit
diagnose() { docker ps --all; docker compose logs --tail 10; }

start_docker() {
	systemctl start docker
	docker --version
	docker compose version
	docker load -qi kvorum.tar
}

three_members() {
	export COMPOSE_FILE=/mnt/deploy/container/compose.yaml
	docker compose up --wait
	kvorum status --endpoints 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379
	prints 127.0.0.1:2379 docker compose port a 2379
	kvorum put greeting hello
	docker compose down
	docker compose up --detach
	eventually prints hello kvorum get greeting
	docker compose down --volumes
}

colour_demo() {
	export COMPOSE_FILE=/mnt/examples/cluster/compose.yaml
	docker compose up --wait
	examples/cluster/member-status.sh
	ETCD_ENDPOINTS=http://localhost:2001,http://localhost:2002,http://localhost:2003 colour &
	eventually curl --fail http://127.0.0.1:8080
	examples/cluster/restart-leader.sh
	examples/cluster/client-shell.sh <<<"put app-config/background-color lightgreen"
	eventually prints lightgreen curl http://127.0.0.1:8080
	kill $!
	docker compose down --volumes
}

raft_demo() {
	export COMPOSE_FILE=/mnt/examples/raftdemo/compose.yaml
	# The first stage of the Containerfile needs a network, so the build context has its result.
	for image in kvstore kvstore-client; do
		mkdir -p "$image/data"
		ln -f "bin/${image#*-}" "$image/example"
		sed -n 's/--from=build //; /^FROM scratch/,$p' examples/Containerfile >"$image/Dockerfile"
		DOCKER_BUILDKIT=0 docker build --quiet --tag "$image" "$image"
	done
	docker compose up --detach --no-build
	for name in node1 node2; do
		eventually prints "promoted learner to voter name=$name" docker compose logs
	done
	prints "OK: green" docker compose run --rm -T client <<<$'set-colour-green\nget-colour\nexit'
	docker compose down --volumes
}

bitnami() {
	IMAGE=$(image_name kvorum-bitnami-etcd)
	export COMPOSE_FILE=/mnt/bitnami.yaml IMAGE
	docker load -qi kvorum-bitnami-etcd.tar
	docker compose up --wait
	prints "user name is empty" docker compose exec -T etcd etcdctl put greeting anonymous
	kvorum put greeting hello --user root:secret
	docker compose up --wait --force-recreate
	prints hello kvorum get greeting --user root:secret
	docker compose down --volumes
}

run_steps start_docker three_members colour_demo raft_demo bitnami
