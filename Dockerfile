# The official PostgreSQL image with mlcache.  See docs/run/install.md.
ARG POSTGRES=18
FROM postgres:${POSTGRES}

RUN --mount=type=bind,target=/usr/src/mlcache,rw /usr/src/mlcache/contrib/docker/build
