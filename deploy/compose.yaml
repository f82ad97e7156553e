# Three masters and workers as containers of one machine:
#
#   docker compose -f deploy/compose.yaml up --detach
#   docker compose -f deploy/compose.yaml run --rm cli run word-count '/data/input/*.txt'
#
# More workers: up --detach --scale worker=5. Everything is kept in named volumes, also after `down`;
# `down --volumes` deletes it. The first `up` builds the images from source. docker-compose 1.29 works, too.

x-process: &process
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # Within ten seconds, a master hands leadership over, and a worker finishes what it can.
  stop_grace_period: 15s

x-master: &master
  <<: *process
  image: vivat-master:${VIVAT_TAG:-latest}
  build:
    context: ..
    dockerfile: deploy/docker/Dockerfile
    target: master
  depends_on:
    authority: {condition: service_completed_successfully}

x-master-settings: &master-settings
  VIVAT_MASTER_PEERS: 0=master-0:7071,1=master-1:7071,2=master-2:7071
  VIVAT_MASTER_AUTHORITY: /authority/authority.pem

# Commands that run once, and the one for people.
x-command: &command
  <<: *process
  restart: "no"
  image: vivat-cli:${VIVAT_TAG:-latest}
  build:
    context: ..
    dockerfile: deploy/docker/Dockerfile
    target: cli

x-admin: &admin
  VIVAT_CLUSTER: master-0:7070,master-1:7070,master-2:7070
  VIVAT_IDENTITY: /authority/admin.pem

services:
  # Creates the cluster's authority and its administrator, at the first start.
  authority:
    <<: *command
    command: cluster init --keep --dir /var/lib/vivat --party-password /work/password --life 87600h
    volumes: ["authority:/var/lib/vivat", "party:/work"]

  master-0:
    <<: *master
    environment:
      <<: *master-settings
      VIVAT_MASTER_ID: "0"
      VIVAT_MASTER_ADVERTISE: master-0
    ports: ["${VIVAT_PORT_0:-127.0.0.1:7070}:7070"]
    volumes: ["master-0:/var/lib/vivat", "authority:/authority:ro"]

  master-1:
    <<: *master
    environment:
      <<: *master-settings
      VIVAT_MASTER_ID: "1"
      VIVAT_MASTER_ADVERTISE: master-1
    ports: ["${VIVAT_PORT_1:-127.0.0.1:7170}:7070"]
    volumes: ["master-1:/var/lib/vivat", "authority:/authority:ro"]

  master-2:
    <<: *master
    environment:
      <<: *master-settings
      VIVAT_MASTER_ID: "2"
      VIVAT_MASTER_ADVERTISE: master-2
    ports: ["${VIVAT_PORT_2:-127.0.0.1:7270}:7070"]
    volumes: ["master-2:/var/lib/vivat", "authority:/authority:ro"]

  # Admits workers that have the password.
  party:
    <<: *command
    command: cluster party set --password-file /party/password
    environment: *admin
    depends_on: &ready
      master-0: {condition: service_healthy}
      master-1: {condition: service_healthy}
      master-2: {condition: service_healthy}
    volumes: ["authority:/authority:ro", "party:/party:ro"]

  worker:
    <<: *process
    image: vivat-worker:${VIVAT_TAG:-latest}
    build:
      context: ..
      dockerfile: deploy/docker/Dockerfile
      target: worker
    environment:
      VIVAT_WORKER_JOIN: master-0:7070,master-1:7070,master-2:7070
      VIVAT_WORKER_PARTY_PASSWORD_FILE: /party/password
      VIVAT_WORKER_DIRS: /workers
      # All workers are ours, so URLs of jobs may lead to other containers, and jobs may use the
      # credentials that the workers have.
      VIVAT_WORKER_URL_NETWORKS: any
      VIVAT_WORKER_OWN_CREDENTIALS: share
    depends_on:
      party: {condition: service_completed_successfully}
    # Each container takes a directory in /workers that no other one has, with all that is in it.
    volumes: ["workers:/workers", "party:/party:ro"]

  # The page: https://127.0.0.1:8443. `docker compose -f deploy/compose.yaml logs ui` has the
  # password.
  ui:
    <<: *process
    image: vivat-cli:${VIVAT_TAG:-latest}
    command: ui --listen 0.0.0.0:8443
    environment: *admin
    depends_on: *ready
    ports: ["${VIVAT_UI_PORT:-127.0.0.1:8443}:8443"]
    volumes: ["authority:/authority:ro"]

  # Not started by `up`: for commands.
  cli:
    <<: *command
    profiles: [cli]
    environment:
      <<: *admin
      TMPDIR: /work
    depends_on: *ready
    volumes: ["../data:/data:ro", "authority:/authority:ro"]
    # For temporary files and piped data, in memory. Without an owner it would be root's.
    tmpfs: ["/work:uid=65532,gid=65532"]

volumes:
  authority:
  party:
  workers:
  master-0:
  master-1:
  master-2:
