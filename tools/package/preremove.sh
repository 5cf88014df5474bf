#!/bin/sh
# Stops the services before their binary is removed. An upgrade does not stop them. The data is kept in both cases.
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
	systemctl disable --now shoal-http shoal-store shoal-scheduler shoal-backup shoal-standby
fi
