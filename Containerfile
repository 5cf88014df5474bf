# The static binary that `make package` builds, its licences, and the files for Prometheus and Grafana.
# docs/operate/containers.md tells how to run it:
#   docker build -t shoal -f Containerfile .
#   podman build -t shoal --format docker .          # the other format has no health check
# The binary contains the public root certificates that backups to object stores need.
FROM scratch
ARG TARGETARCH
COPY bin/linux-${TARGETARCH}/shoal /shoal
COPY bin/licenses /licenses
COPY etc/prometheus /usr/share/shoal/prometheus
COPY etc/grafana /usr/share/shoal/grafana

# Copying the licence makes the directory of the data, as one that the user may write.
COPY --chown=10000:10000 LICENSE /var/lib/shoal/
USER 10000:10000
VOLUME /var/lib/shoal
WORKDIR /var/lib/shoal

# A scheduler for clients and for its group, a store for clients and its status page.
EXPOSE 2379 2380 20160 20180
# The health check asks there. One that listens on another address needs its own: -e SHOAL_PD=10.0.0.1:2379
# With TLS it needs the certificate, which the configuration names: -e SHOAL_CONFIG=/etc/shoal/store.toml
ENV SHOAL_PD=127.0.0.1:2379,127.0.0.1:20160
HEALTHCHECK --start-period=60s CMD ["/shoal", "ctl", "ping"]
ENTRYPOINT ["/shoal"]
CMD ["help"]
