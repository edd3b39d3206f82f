"""Pages for the access keys, users and policies of the project's storage account."""
