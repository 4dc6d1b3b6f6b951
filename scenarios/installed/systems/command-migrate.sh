#!/bin/sh
# Renames a key in the file `settings`. To see a failure, remove `set -e` or the first `sync`.
set -e
sed s/colour/color/ settings > "settings.$$"
sync "settings.$$"
mv "settings.$$" settings
sync .
