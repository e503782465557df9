#!/bin/sh
# Packs what "make package" has built in $ROOT, for $ARCH and as $VERSION, into out. It runs in the root of the source tree.
#
#	pack.sh 'PACKAGE…' 'FORMAT…'
set -eu

mkdir -p out bin/package/scripts

# The manual and the API's schema keep their paths in the source tree, so that the links between the pages work.
rm -rf "$ROOT/manual"
{
	find README.md LICENSE docs -type f
	find engine reports scenarios xen -name node_modules -prune -o \( -name README.md -o -name FORMATS.md \) -print
	find xen/api -name '*.proto'
} | (umask 022 && xargs -I @ install -D -m 644 @ "$ROOT/manual/@")

for package in $1; do
	case $package in
	holdfast) config=xen/machine/package/nfpm.yaml ;;
	holdfast-witness) config=xen/machine/package/witness/nfpm.yaml ;;
	*) echo "make package: there is no package $package; choose holdfast or holdfast-witness" >&2; exit 2 ;;
	esac
	for hook in preinst postinst prerm postrm pre posttrans preun postun; do
		sed "s/@PACKAGE@/$package/; s/@HOOK@/$hook/" xen/machine/package/scripts.sh >"bin/package/scripts/$package.$hook"
	done
	for format in $2; do
		case $format in
		deb) $NFPM package --config $config --packager deb --target "out/${package}_${VERSION}_$ARCH.deb" ;;
		# rpm allows no hyphen in a version. nfpm names the file, with rpm's name for the architecture.
		rpm) VERSION=$(echo "$VERSION" | tr - _) $NFPM package --config $config --packager rpm --target out ;;
		*) echo "make package: there is no format $format; choose deb or rpm" >&2; exit 2 ;;
		esac
	done
done
