# The image has the static program, and the authorities that it trusts when "oncelog consume --to" sends webhooks. It has
# no shell and no other users. "make image" prepares what is copied here.
FROM scratch
COPY oncelog /
COPY certs/ /etc/ssl/certs/
# These rules for time zones are newer than the ones that Go builds into the program.
ADD zoneinfo.tar.gz /usr/share/
# A new volume gets its owner and mode from the directory where it is mounted first.
COPY --chown=65532:65532 volume/ /
USER 65532:65532
ENV ONCELOG_DATA_DIR=/data \
    ONCELOG_HTTP_ADDR=0.0.0.0:8080 \
    ONCELOG_RAFT_ADDR=0.0.0.0:7000 \
    ONCELOG_GOSSIP_ADDR=0.0.0.0:7946
VOLUME /data
EXPOSE 8080 7000 7946 7946/udp
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=6 CMD ["/oncelog", "health"]
ENTRYPOINT ["/oncelog"]
CMD ["serve"]
