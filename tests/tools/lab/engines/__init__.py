"""Containers as programs, with real Docker and Podman."""
