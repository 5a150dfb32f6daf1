name: Languages
description: Sets up Python, Go, Java, Maven, Node.js and GCC in the versions that the scripts and the suites need.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        python-version-file: .python-version
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: 25
    - name: Install Maven
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        mvn --batch-mode --quiet dependency:unpack "-Dartifact=org.apache.maven:apache-maven:$VERSION:tar.gz:bin" \
          "-DoutputDirectory=$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >> "$GITHUB_PATH"
      working-directory: ${{ runner.temp }}
    - name: Install GCC
      shell: bash
      run: |
        sudo add-apt-repository --yes ppa:ubuntu-toolchain-r/test
        sudo apt-get install --yes gcc-16 g++-16
        for name in gcc cc; do sudo ln --symbolic --force /usr/bin/gcc-16 "/usr/local/bin/$name"; done
        for name in g++ c++; do sudo ln --symbolic --force /usr/bin/g++-16 "/usr/local/bin/$name"; done
