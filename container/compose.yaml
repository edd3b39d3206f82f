# ATOLL_SECRET_KEY=... docker compose -f container/compose.yaml up --wait
services:
  store:
    image: localhost/atoll
    build:
      context: ..
      dockerfile: Containerfile
    environment:
      ATOLL_ACCESS_KEY: admin
      ATOLL_SECRET_KEY: ${ATOLL_SECRET_KEY:?choose a secret of at least 8 characters}
      ATOLL_BUCKETS: uploads,assets:download
    ports:
      - 127.0.0.1:9000:9000 # S3 and Swift
      - 127.0.0.1:9001:9001 # the console
    user: "1000:1000"
    read_only: true
    volumes:
      - data:/data

volumes:
  data:
