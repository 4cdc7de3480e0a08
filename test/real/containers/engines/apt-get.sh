#!/bin/sh
# The apt-get of a stand-in for debian:stable-slim. Like that image, the stand-in lacks libatomic until it is installed.
case $* in
  update) ;;
  'install '*' libatomic1') install -D /var/cache/libatomic.so.1 /usr/lib/libatomic.so.1 ;;
  *) echo "This stand-in cannot run: apt-get $*" >&2 && exit 100 ;;
esac
