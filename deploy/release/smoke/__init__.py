"""Smoke tests: each artifact is installed or run as a user would, and serves a real client."""
