"""The commands of containers.md, on real Docker and Kubernetes. `play` describes the tests."""
