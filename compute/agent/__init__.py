"""The compute agent: reconciles one host's guests with their desired state."""
