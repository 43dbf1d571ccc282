# Three nodes on one machine, to try the store: http://127.0.0.1:30501 to 30503 are their HTTP.
x-node: &node
  image: kv-demo
  # deploy/image.sh makes it. Somebody else's may have the same name elsewhere.
  pull_policy: never
  restart: on-failure
  # A node hands over its keys and messages before it exits, which takes 25 s at most.
  stop_grace_period: 30s
  environment:
    KV_DEMO_JOIN: node1,node2,node3
    # Reached from outside the container; the ports below open it to this machine. Docker before 28 also
    # lets neighbours in its network in.
    KV_DEMO_HTTP: 0.0.0.0:30500

services:
  node1:
    <<: *node
    command: [--name, node1]
    ports: ["127.0.0.1:30501:30500"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    command: [--name, node2]
    ports: ["127.0.0.1:30502:30500"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    command: [--name, node3]
    ports: ["127.0.0.1:30503:30500"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
