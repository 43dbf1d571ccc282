# A cell of three servers on one machine, to try locks and keys: http://127.0.0.1:8501 to 8503 are their HTTP ports.
# Export the gossip key in KV_DEMO_KEYS and a token in KV_DEMO_HTTP_TOKEN first: see docs/how-to/deploying.md.
name: kv-demo-cell

x-server: &server
  image: kv-demo
  # deploy/image.sh builds the image. A registry may have another image of this name.
  pull_policy: never
  entrypoint: [kv-demo, cell]
  # With on-failure, a container that has stopped cleanly for a reboot would stay down.
  restart: unless-stopped
  # A server hands over its leadership and leaves before it exits. Docker's default is 10 s.
  stop_grace_period: 30s
  environment:
    KV_DEMO_EXPECT: "3"
    KV_DEMO_JOIN: server1,server2,server3
    KV_DEMO_ENCRYPT_KEY_FILE: /run/secrets/keys
    # A port that is reached from outside the container needs a token.
    KV_DEMO_HTTP: 0.0.0.0:8500
    KV_DEMO_HTTP_TOKEN: ${KV_DEMO_HTTP_TOKEN:?set it to the output of kv-demo keygen}
  secrets:
    - {source: keys, uid: "65532", gid: "65532", mode: 0400}
  # The image's own check only asks whether the process answers. This one fails at every server while any server of
  # the cell is not healthy.
  healthcheck:
    test: [CMD, kv-demo, cell, status]

services:
  server1:
    <<: *server
    command: [--name, server1]
    ports: ["127.0.0.1:8501:8500"]
    volumes: ["server1:/data"]
  server2:
    <<: *server
    command: [--name, server2]
    ports: ["127.0.0.1:8502:8500"]
    volumes: ["server2:/data"]
  server3:
    <<: *server
    command: [--name, server3]
    ports: ["127.0.0.1:8503:8500"]
    volumes: ["server3:/data"]

# Compose copies the gossip key into each container. A mounted file would keep an owner that the image's user is not.
secrets:
  keys:
    environment: KV_DEMO_KEYS

volumes:
  server1:
  server2:
  server3:
