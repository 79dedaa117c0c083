FROM scratch
COPY harness LICENSE-* THIRD-PARTY-* /
ENTRYPOINT ["/harness"]
