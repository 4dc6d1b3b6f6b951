# shellcheck shell=sh
# Writes an image into the current directory as `docker save` does: save-image.sh NAME USER PROGRAM...
#
# The image has the files of `root`, and these programs of this host with their libraries. USER owns them all.
set -e
name=$1 user=$2
shift 2
mkdir -p root
# shellcheck disable=SC2046 # Each library is one word.
cp --parents --dereference "$@" $(for program; do ldd "$program" | grep -o '/[^ ]*'; done | sort -u) root
tar --create --file layer --directory root --owner "$user" --group "$user" .
printf '{"os": "linux", "architecture": "amd64", "config": {"Env": ["PATH=/usr/bin"]},
  "rootfs": {"diff_ids": ["sha256:%s"]}}' "$(sha256sum layer | cut -d ' ' -f 1)" > config
printf '[{"Config": "config", "RepoTags": ["%s:latest"], "Layers": ["layer"]}]' "$name" > manifest.json
