#!/bin/sh
# Removes the files that mk has put into the image. The job itself runs from /usr/local/sbin.
find /usr/local/bin /usr/local/lib /usr/local/include /usr/local/sbin/tacet -type f -delete
(cd /usr/lib/x86_64-linux-gnu && rm -f lib*couple.so libgossip.so libftcoll.so libscr.so libgossip_*.so)
rm -f /usr/lib/systemd/system/gossip-mgr.service
