# Two images: `docker build .` makes Keelson's own, `docker build --target etcd .` one that takes the place of etcd's.

# The executable is built from the sources; Node and npm only fetch Bun and the packages.
# The AOT compiler cannot cross-compile, so this stage runs on the image's platform.
# For a release, src/release/images.ts replaces the stage with the released files, at the same paths in /build/dist.
FROM node:26-bookworm-slim AS build
WORKDIR /build
COPY package.json package-lock.json ./
# The compiler reads type declarations, and the notices name the icons, so development dependencies are installed too.
RUN npm ci
COPY tsconfig.json bunfig.toml CHANGELOG.md LICENSE ./
COPY src src
COPY web web
# Only BuildKit sets TARGETARCH. The paths also work if it is empty.
ARG TARGETARCH
RUN npm run build -- --outfile "dist/${TARGETARCH}/keelson"
RUN npx bun src/release/notices.ts dist/doc

FROM debian:bookworm-slim AS links
ARG TARGETARCH
COPY --from=build /build/dist/${TARGETARCH}/keelson /links/keelson
# Links, not symbolic ones: tools copy single files out of the image, or mount it and start them there.
RUN for name in etcd etcdctl etcdutl; do ln /links/keelson /links/$name; done

# As etcd's image: root, no entrypoint, the programs in /usr/local/bin. Its tag is a release of etcd, which kubeadm reads.
FROM debian:bookworm-slim AS etcd
COPY --from=links /links/ /usr/local/bin/
COPY --from=build /build/dist/doc/ /usr/share/doc/keelson/
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

FROM debian:bookworm-slim AS keelson
COPY --from=links /links/keelson /usr/local/bin/keelson
COPY --from=build /build/dist/doc/ /usr/share/doc/keelson/
# A manifest that starts etcd's programs needs to change nothing but its image.
RUN for name in etcd etcdctl etcdutl; do ln -s keelson /usr/local/bin/$name; done \
 && useradd --system --uid 2379 --user-group --home-dir /var/lib/keelson --create-home \
      --shell /usr/sbin/nologin keelson \
 && chmod 0700 /var/lib/keelson
# A new volume takes the owner of its mount point, so a volume for backups is writable here.
RUN install -d -o keelson -g keelson -m 0700 /var/backups/keelson
# A number, because Kubernetes cannot check a name against runAsNonRoot.
USER 2379
WORKDIR /var/lib/keelson
VOLUME /var/lib/keelson
# A variable, because a container's arguments would replace CMD. No listen URL: other containers can reach even an unpublished port.
ENV ETCD_DATA_DIR=/var/lib/keelson/data
EXPOSE 2379 2380
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["keelson", "health"]
ENTRYPOINT ["keelson"]
