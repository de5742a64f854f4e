# Adds a trial and a check to a compose file. SERVER names the ZooKeeper service to check.
# See "Docker Compose" in docs/guide/migrate-containers.md.
x-migration: &migration
  image: oxkeeper:compat
  profiles: [migration]
  user: "1000:1000"
  # The configuration may list its own server as 0.0.0.0.
  network_mode: service:${SERVER:-zoo1}
  environment:
    # The -D properties that the server will be given.
    SERVER_JVMFLAGS: ""

services:
  trial:
    <<: *migration
    entrypoint: [oxkeeper, trial, /conf/zoo.cfg]
    command: [--for, 1h]
    volumes:
      - ./migration-conf:/conf:ro

  check:
    <<: *migration
    # With reconfigEnabled=true, the check needs a configuration directory that a server could write to.
    entrypoint:
      - sh
      - -ec
      - '[ -e /conf/zoo.cfg ] || cp -R /migration/. /conf; exec oxkeeper check "$$@" /conf/zoo.cfg'
      - check
    command: []
    # Lets the check compare the running server's flags and directories.
    pid: service:${SERVER:-zoo1}
    volumes_from: ["${SERVER:-zoo1}"]
    volumes:
      - ./migration-conf:/migration:ro
