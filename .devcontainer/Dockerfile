FROM rust:1.100-bookworm

# Add the packages that your server needs here. The container's user cannot become root.
RUN apt-get update \
    && apt-get install -y --no-install-recommends gdb iproute2 python3-venv \
    && rm -rf /var/lib/apt/lists/*
RUN rustup component add clippy rustfmt

# Whitewater gets its privileges from user namespaces, so it needs neither root nor a capability.
RUN useradd --create-home --shell /bin/bash dev
USER dev
ENV LANG=C.UTF-8
