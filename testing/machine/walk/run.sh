#!/bin/bash
# The entry point of each of two connected guests. The kernel's command line has story= (such as life),
# host= (1 or 2) and turn= (the boot, from 1). The working directory is shared with the other host.
eval "$(grep -o '\(story\|host\|turn\)=[a-z0-9]*' /proc/cmdline)"
other=$((3 - host))
export HOME=/root

echo "booted $(uname -r), $(systemctl --version | sed -n 1p)"
. ./steps.sh
. "./$story$turn.sh"
[ -n "$finished" ] || poweroff -f # the script broke off
