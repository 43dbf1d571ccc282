# Connects the nodes of compose.yaml to the cell of compose-cell.yaml. Pass all three files to Compose, this one last.
name: kv-demo

# All members have the same gossip key, so a node forwards keys and locks to the servers that it meets.
x-member: &member
  environment:
    KV_DEMO_JOIN: node1,node2,node3,server1,server2,server3

services:
  node1: *member
  node2: *member
  node3: *member
  server1: *member
  server2: *member
  server3: *member
