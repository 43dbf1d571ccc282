# Three nodes on one machine, to try the store: http://127.0.0.1:30501 to 30503 are their HTTP ports.
# Export the gossip key in KV_DEMO_KEYS and a token in KV_DEMO_HTTP_TOKEN first: see docs/how-to/deploying.md.
x-node: &node
  image: kv-demo
  # deploy/image.sh makes it. Somebody else's may have the same name elsewhere.
  pull_policy: never
  # With on-failure, a container that has stopped cleanly for a reboot would stay down.
  restart: unless-stopped
  # A node hands over its keys and messages before it exits, which takes 25 s at most.
  stop_grace_period: 30s
  environment:
    KV_DEMO_JOIN: node1,node2,node3
    KV_DEMO_ENCRYPT_KEY_FILE: /run/secrets/keys
    # A port that is reached from outside the container needs a token.
    KV_DEMO_HTTP: 0.0.0.0:30500
    KV_DEMO_HTTP_TOKEN: ${KV_DEMO_HTTP_TOKEN:?set it to the output of kv-demo keygen}
  secrets:
    - {source: keys, uid: "65532", gid: "65532", mode: 0400}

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

# Compose copies the gossip key into each container. A mounted file would keep an owner that the image's user is not.
secrets:
  keys:
    environment: KV_DEMO_KEYS

volumes:
  node1:
  node2:
  node3:
