#!/bin/sh
# Replaces the folder third_party with files of these npm packages. To upgrade one, change its version here, run this script, and
# then "make browser-test".
set -eu
novnc=@novnc/novnc@1.7.0
xterm=@xterm/xterm@6.0.0

to=$(cd "$(dirname "$0")" && pwd)/third_party
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
for package in $novnc $xterm; do
	mkdir -p "${package%@*}"
	tar -xzf "$(npm pack --silent "$package")" --strip-components=1 -C "${package%@*}"
done

rm -rf "$to"
mkdir -p "$to/novnc" "$to/xterm"
cd "$work/@novnc/novnc"
cp -R core vendor AUTHORS LICENSE.txt docs/LICENSE.MPL-2.0 "$to/novnc"
rm "$to/novnc/vendor/pako/README.md"
# The original has terms of its own, which warn against use in life support. No file under the MPL changes.
cat >"$to/novnc/core/crypto/des.js" <<'END'
// This file is Holdfast's, and takes the place of noVNC's DES cipher. Only VNC passwords need that, and the console uses none.
// noVNC reports a cipher that is undefined as not supported.
export const DESECBCipher = undefined;
export const DESCBCCipher = undefined;
END
cd "$work/@xterm/xterm"
cp lib/xterm.mjs css/xterm.css LICENSE "$to/xterm"
