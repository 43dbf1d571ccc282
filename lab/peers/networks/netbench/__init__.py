"""The parts of run.py. README.md describes each module."""
