# Three nodes that form a cluster; see docs/how-to/form-a-cluster.md. Build the image with `make image`.
# ATOLL_SECRET_KEY=... docker compose -f container/compose-cluster.yaml up --wait
x-node: &node
  image: localhost/atoll
  command: server http://node{1...3}/data
  environment:
    ATOLL_ACCESS_KEY: admin
    ATOLL_SECRET_KEY: ${ATOLL_SECRET_KEY:?choose a secret of at least 8 characters}
    ATOLL_BUCKETS: uploads
  user: "1000:1000"
  read_only: true
  restart: unless-stopped

services: # each one serves S3 and Swift on port 9000, and the console on 9001
  node1:
    <<: *node
    hostname: node1
    ports: ["127.0.0.1:9000:9000", "127.0.0.1:9001:9001"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    hostname: node2
    ports: ["127.0.0.1:9010:9000", "127.0.0.1:9011:9001"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    hostname: node3
    ports: ["127.0.0.1:9020:9000", "127.0.0.1:9021:9001"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
