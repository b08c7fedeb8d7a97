# Open MPI refuses to run as root unless it is told twice; here root is the only user.
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# Variables from tacet-topology, if it wrote any.
if [ -e /run/tacet/environment ]; then
    set -a
    . /run/tacet/environment
    set +a
fi
PS1='\h:\w\$ '
