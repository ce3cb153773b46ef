# For `docker compose up` in a clone.
name: quorate
include: [deploy/compose.yaml]
