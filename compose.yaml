# PostgreSQL with mlcache, and a Redis for it.  See docs/run/install.md.
services:
  postgres:
    build: .
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set a password for the user postgres}
      MLCACHE_REDIS_URL: redis://redis:6379
    ports:
      - 127.0.0.1:5432:5432
    volumes:
      - postgres:/var/lib/postgresql
    depends_on:
      redis:
        condition: service_healthy
    healthcheck:
      # The server that runs the scripts of the first start does not listen on TCP.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      interval: 2s
      retries: 30

  redis:
    image: redis:8
    ports:
      - 127.0.0.1:6379:6379
    healthcheck:
      test: [CMD-SHELL, redis-cli ping | grep PONG]
      interval: 2s
      retries: 30

volumes:
  postgres:
