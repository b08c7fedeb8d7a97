#!/bin/bash
# One boot in which `tacet noise` meets the daemons of `mk fwq`. mk writes the file `settings`.
set -eu
ranks=''
# shellcheck source=/dev/null
. ./settings
# shellcheck source=fwq/lab/programs/noise/loads.sh
. ./loads.sh

tar -xf daemons.tar -C / --keep-directory-symlink
start_daemons
prepare_load daemons 0
./control true-pauses
release_load daemons 0
# The order of the causes needs several scrapes and health checks.
tacet noise --ranks "$ranks" --step 100us --rounds 1 --duration 8s --out results >results/output
stop_load daemons
