name: Run make as root
description: >-
  Installs Go and Node.js, and runs make as root. Without root, the tests skip partitions, power
  cuts and full disks.
inputs:
  args:
    description: Targets and variables
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with:
        go-version: 1.26.x # go.mod would select the first, unpatched release
        check-latest: true
        cache: false # root has its own cache directories
    - uses: actions/setup-node@v7
      with:
        node-version: 22
    - name: Allow user namespaces
      if: env.REHEARSAL == ''
      shell: bash
      run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
    - name: Let root use the checkout of another user
      shell: bash
      run: sudo git config --system safe.directory '*'
    - name: Run make with seeds that no earlier run has used
      shell: bash
      run: |
        seed=$((GITHUB_RUN_NUMBER * 100000))
        echo "To reproduce: make ${{ inputs.args }} SEED=$seed"
        sudo env "PATH=$PATH" make ${{ inputs.args }} "SEED=$seed"
