# Connects the nodes of compose.yaml to the cell of compose-cell.yaml. Pass all three files to Compose, this one last.
name: kv-demo

x-node: &node
  environment:
    KV_DEMO_JOIN: node1,node2,node3,cell
    # Without gossip keys, a node passes a client's token only to the servers that this name lists.
    KV_DEMO_CELL: cell:8500

x-server: &server
  environment:
    KV_DEMO_JOIN: server1,server2,server3,node1,node2,node3
  networks:
    default:
      aliases: [cell]

services:
  node1: *node
  node2: *node
  node3: *node
  server1: *server
  server2: *server
  server3: *server
