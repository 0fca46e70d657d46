# Three relays on one PostgreSQL, behind nginx. See docs/relay/postgres.md.
name: driftwood

services:
  database:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_USER: driftwood
      POSTGRES_PASSWORD: ${DATABASE_PASSWORD:?set it to a password of letters and digits}
    volumes:
      - database:/var/lib/postgresql/data
    healthcheck:
      # Over TCP, because the image's temporary server for the first start listens only on a socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=driftwood]
      interval: 2s
      retries: 30

  relay:
    image: driftwood-relay
    build:
      context: ../..
      dockerfile: relay/deploy/Dockerfile
    pull_policy: build
    restart: unless-stopped
    deploy:
      replicas: 3
    depends_on:
      database:
        condition: service_healthy
    user: "4455:4455"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      DRIFTWOOD_STORE: postgres
      DRIFTWOOD_DATABASE_URL: postgres://driftwood:${DATABASE_PASSWORD}@database/driftwood?sslmode=disable
      # Clears the image's data folder setting.
      DRIFTWOOD_DATA: ""
      DRIFTWOOD_AUTH_KEY: env:TEAM_KEY
      TEAM_KEY: ${TEAM_KEY:?set it to the public key that verifies tokens}
      DRIFTWOOD_ALLOW_ORIGIN: ${DRIFTWOOD_ALLOW_ORIGIN:-}
      DRIFTWOOD_TRUSTED_PROXY: &balancer 172.28.44.2

  balancer:
    image: nginx:stable
    restart: unless-stopped
    depends_on: [relay]
    ports:
      - 127.0.0.1:4455:4455
    volumes:
      - ./balancer.conf:/etc/nginx/nginx.conf:ro
    networks:
      default:
        ipv4_address: *balancer

networks:
  default:
    ipam:
      config:
        # The balancer's address is outside the range that Docker assigns, so no other container can take it.
        - subnet: 172.28.44.0/24
          ip_range: 172.28.44.128/25

volumes:
  database:
