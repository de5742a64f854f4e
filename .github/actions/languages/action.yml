# Has not run on GitHub yet. Rust comes with the job's image.
name: Languages
description: Installs micromamba and the languages that the tests need, which are newer than Debian 12's
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with: {python-version: "3.15"}
    - uses: actions/setup-go@v6
      with: {go-version: "1.27", cache: false}
    - uses: actions/setup-node@v6
      with: {node-version: "26"}
    - uses: actions/setup-java@v5
      with: {distribution: temurin, java-version: "25"}
    - uses: mamba-org/setup-micromamba@v3
    - name: Install Maven
      shell: bash
      env: {VERSION: 3.10.3}
      run: |
        curl -fsSL "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz" |
          tar -xzC /opt
        echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
    - name: Install GCC, with Debian's headers and libraries
      shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/gcc --channel conda-forge gcc_impl_linux-64=16
        printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-cc --sysroot=/ "$@"\n' >/usr/local/bin/cc
        chmod +x /usr/local/bin/cc
