FROM scratch
COPY harness /harness
ENTRYPOINT ["/harness"]
