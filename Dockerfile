# The official PostgreSQL image with mlcache.  See docs/run/install.md.
ARG POSTGRES=18
FROM postgres:${POSTGRES}

# Its Debian has no GCC 16, so the build borrows that of the official GCC image.
RUN --mount=type=bind,from=gcc:16-trixie,source=/usr/local,target=/opt/gcc \
    --mount=type=bind,target=/usr/src/mlcache,rw \
    /usr/src/mlcache/contrib/docker/build
