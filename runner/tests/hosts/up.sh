#!/bin/sh
# Starts three stand-in hosts, 192.0.2.1 to 192.0.2.3, each with sshd and its own network, processes and /var/tmp.
# They last until this script's input closes. It needs root.
#
# Usage: up.sh FOLDER
#
# It prints "ready". A program reaches the hosts with `nsenter --net -t PID ssh -F FOLDER/ssh_config 192.0.2.1`, where
# PID is this script's. That network has no route to any other. The link of host N is called hostN there.
set -eu
PATH=$PATH:/usr/sbin:/sbin
[ $$ = 1 ] || exec unshare --net --pid --fork --kill-child --mount-proc sh "$0" "$@"
cd "$1"

mount -t tmpfs -o mode=755 none /run
mkdir /run/sshd
ssh-keygen -q -t ed25519 -N '' -f key
echo "* $(cat key.pub)" >known_hosts
printf '%s\n' "IdentityFile $PWD/key" "UserKnownHostsFile $PWD/known_hosts" "BatchMode yes" >ssh_config
printf '%s\n' "HostKey $PWD/key" "AuthorizedKeysFile $PWD/key.pub" "AuthenticationMethods publickey" \
  "StrictModes no" "PidFile none" "SetEnv HOME=/var/empty" >sshd_config

ip link set lo up
ip link add switch up type bridge
ip address add 192.0.2.100/24 dev switch
for n in 1 2 3; do
  ip netns add host$n
  ip link add host$n up master switch type veth peer name eth0 netns host$n
  ip -n host$n address add 192.0.2.$n/24 dev eth0
  ip -n host$n link set eth0 up
  ip -n host$n link set lo up
  # The second host's monotonic clocks are an hour ahead. Linux has no namespace for the wall clock.
  offset=$((n == 2 ? 3600 : 0))
  ip netns exec host$n unshare --pid --fork --mount-proc --time --monotonic $offset --boottime $offset \
    sh -c 'mount -t tmpfs none /var/tmp && "$(command -v sshd)" -D -E "$PWD/sshd.log" -f "$PWD/sshd_config"; exit' &
done
for n in 1 2 3; do
  ssh -n -F ssh_config -o ConnectionAttempts=30 192.0.2.$n true
done
echo ready
cat >/dev/null
