#!/bin/bash
# Builds the package holdfast-firmware into out, from Debian 13's source package edk2. It needs no root.
# The result is cached until a file of this folder changes. Delete the cache to get a newer source package.
set -eu -o pipefail
umask 022

here=$(dirname "$(readlink -f "$0")")
out=$PWD/out
cache=${XDG_CACHE_HOME:-$HOME/.cache}/holdfast/firmware
result=$cache/$(cat "$here"/* | sha256sum | cut -c1-16)
work=$cache/work
# Raise this with every change to this folder, so that apt installs the new package.
revision=1

# fetch unpacks the source into edk2, with an apt of its own that checks Debian's signature.
fetch() {
	local mirror=${HOLDFAST_MIRROR:-http://deb.debian.org}
	local source='deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]'
	local apt=(apt-get -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work")
	mkdir -p lists/partial
	echo "$source $mirror/debian trixie main" >sources.list
	echo "$source $mirror/debian-security trixie-security main" >>sources.list
	"${apt[@]}" --error-on=any update
	"${apt[@]}" --download-only source edk2
	dpkg-source -x edk2_*.dsc edk2
}

compile() (
	cd edk2
	sh "$here/adapt.sh"
	unset MAKEFLAGS ARCH WORKSPACE EDK_TOOLS_PATH CONF_PATH
	export PYTHON_COMMAND=/usr/bin/python3
	make -C BaseTools/Source/C -j"$(nproc)"
	set +u
	. ./edksetup.sh
	# Like Debian's own builds, this one hides the memory attribute protocol, with which older versions of shim crash.
	build -p OvmfPkg/OvmfXen.dsc -a X64 -t GCC5 -b RELEASE -n "$(nproc)" \
		-D NETWORK_ENABLE=FALSE -D BUILD_SHELL=FALSE --pcd PcdUninstallMemAttrProtocol=TRUE
)

pack() {
	local version
	version=$(dpkg-parsechangelog -l edk2/debian/changelog -S Version)
	install -D -m 644 edk2/Build/OvmfXen/RELEASE_GCC5/FV/OVMF.fd root/usr/share/holdfast/OVMF.fd
	install -D -m 644 edk2/debian/copyright root/usr/share/doc/holdfast-firmware/copyright
	install -D "$here/divert.sh" root/DEBIAN/preinst
	install -D "$here/divert.sh" root/DEBIAN/postrm
	sed "s/@SOURCE@/$version/; s/@REVISION@/$revision/" "$here/control" >root/DEBIAN/control
	mkdir root/usr/share/ovmf packed
	ln -s ../holdfast/OVMF.fd root/usr/share/ovmf/OVMF.fd
	dpkg-deb --root-owner-group --build root packed
}

mkdir -p "$cache" "$out"
exec 9>"$cache/lock"
flock 9
if [ ! -d "$result" ]; then
	for tool in apt-get dpkg-source g++ iasl nasm /usr/bin/python3; do
		command -v $tool >/dev/null || { echo "make firmware: $tool is not installed; run make firmware-deps" >&2; exit 1; }
	done
	rm -rf "$work"
	mkdir "$work"
	trap 'tail -n 30 "$work/log" >&2; echo "make firmware: failed; see $work/log" >&2' EXIT
	for step in fetch compile pack; do
		echo "make firmware: $step"
		(cd "$work"; $step) >>"$work/log" 2>&1
	done
	trap - EXIT
	mv "$work/packed" "$result"
	rm -rf "$work"
fi
rm -f "$out"/holdfast-firmware_*.deb
cp "$result"/*.deb "$out"
ls "$out"/holdfast-firmware_*.deb
