# shellcheck shell=sh
# The storm of a cluster's node, while the ranks that meet in the folder MEETING measure.
cd "$MEETING" || exit
until [ -e computes ]; do sleep 0.2; done
tacet-storm --cpu 0 --ready ready --out items &
until [ -e measured ]; do sleep 0.2; done
kill $! && wait $!
