# One node, from a finished archive. source.Dockerfile needs no archive. After `npm run package`, build it with:
#   docker build --file scripts/containers/Dockerfile --tag raft-sidecar dist/packages
FROM debian:stable-slim
# Node.js needs this library.
RUN apt-get update && apt-get install --yes --no-install-recommends libatomic1 && rm -rf /var/lib/apt/lists/*

# The directory may hold the archives of both processor types. Only Docker's legacy builder leaves this empty.
ARG TARGETARCH
ADD raft-sidecar-*-linux-${TARGETARCH}*.tar.gz /opt/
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
