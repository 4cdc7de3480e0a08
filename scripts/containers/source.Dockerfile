# Builds the image of one node from a clone, or the packages with `--target packages`. See docs/operate/containers.md.
# Before Docker 23, `docker build` needs DOCKER_BUILDKIT=1 in its environment.

FROM node:26-slim AS runtime

# The build runs on this computer's processor, also when --platform names another one.
FROM --platform=$BUILDPLATFORM node:26-slim AS source
WORKDIR /source
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts --no-audit
COPY --from=runtime /usr/local/bin/node /runtime/bin/
COPY --from=runtime /usr/local/LICENSE /runtime/
COPY . .

FROM source AS built-packages
# The date of the packed files, in seconds. By default, it is the time of the build.
ARG SOURCE_DATE_EPOCH
RUN SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(date +%s)} npm run package -- --node /runtime/bin/node --only deb,archive,npm

FROM scratch AS packages
COPY --from=built-packages /source/dist/packages /

FROM source AS program
RUN SOURCE_DATE_EPOCH=$(date +%s) npm run package -- --node /runtime/bin/node --only archive
RUN mkdir /program && tar -xf dist/packages/*.tar.gz -C /program

FROM debian:stable-slim
# Node.js needs this library.
RUN apt-get update && apt-get install --yes --no-install-recommends libatomic1 && rm -rf /var/lib/apt/lists/*
COPY --from=program /program /opt/

# The rest is the same as in Dockerfile.
RUN ln -s /opt/raft-sidecar-*/bin/raft-sidecar /usr/local/bin/raft-sidecar
# Docker would also build the image without an archive, or with an archive for another processor type.
RUN raft-sidecar --version
# A new volume gets the owner of its directory.
RUN install -d -o 65532 -g 65532 -m 700 /data /backups

ENV DATA_DIR=/data
# With this, `status` advises commands of the container engine, and not of systemd.
ENV container=oci
# All addresses of IPv4, and of IPv6 where it exists.
ENV PEER_LISTEN=[::]:4000
ENV STATUS_LISTEN=[::]:4002
# A number, because Kubernetes cannot check runAsNonRoot against a name.
USER 65532:65532
VOLUME /data
EXPOSE 4000 4001 4002
# The node starts no child processes, and needs no init. `work` and `lock` do, so give them an init that reaps zombies.
ENTRYPOINT ["raft-sidecar"]
CMD ["run"]
