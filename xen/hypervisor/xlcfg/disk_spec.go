package xlcfg

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// diskParser reads one disk specification by the rules of libxlu_disk_l.l in Xen's tools/libs/util. A specification is
// a sequence of parameters with commas between them:
//
//	/dev/vg/db,raw,xvda,rw         positional: target, format, vdev, access
//	vdev=xvda,target=/dev/vg/db    named; target= takes all the rest
//	phy:/dev/vg/db,xvda,w          after a deprecated prefix, which may precede any parameter, no position is the format
type diskParser struct {
	Disk
	backend, specification string
	colo                   bool

	hasTarget, hasDevice, hasAccess, prefixed bool

	err error // the first mistake; reading goes on after it
}

// parseDisk returns what can be read of a specification, and why xl could not start a guest with it.
func parseDisk(spec string) (Disk, error) {
	var p diskParser
	for {
		if spec = strings.TrimLeft(spec, " \t\n"); spec == "" {
			return p.finish()
		}
		spec = p.parameter(spec)
	}
}

func (p *diskParser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

// diskPrefix finds what may be a deprecated prefix.
var diskPrefix = regexp.MustCompile(`^([a-z][a-z0-9]*):([a-z0-9]?)`)

// parameter reads the parameter or prefix with which a text begins, and returns the rest.
func (p *diskParser) parameter(text string) (rest string) {
	if target, is := strings.CutPrefix(text, "target="); is {
		p.setTarget(p.trim(strings.TrimSuffix(target, ",")))
		return ""
	}
	if match := diskPrefix.FindStringSubmatch(text); match != nil {
		if p.prefix(match[1]) {
			return text[len(match[1])+1:]
		}
		if match[2] == "" { // otherwise it is a value, such as hdc:cdrom
			p.fail("xl knows no prefix %s:", match[1])
		}
	}
	field, rest, _ := strings.Cut(text, ",")
	field = p.trim(field)
	if key, value, named := strings.Cut(field, "="); named {
		p.named(p.trim(key), p.trim(value))
	} else if !p.flag(field) {
		p.positional(field)
	}
	return rest
}

// trim removes spaces that xl would keep as part of a value.
func (p *diskParser) trim(text string) string {
	trimmed := strings.Trim(text, " \t\n")
	if trimmed != text {
		p.fail("xl takes the space in %q for a part of the value; remove it", text)
	}
	return trimmed
}

// prefix applies a deprecated prefix, and reports whether it is one.
func (p *diskParser) prefix(name string) bool {
	switch name {
	case "raw", "qcow", "qcow2", "vhd":
		p.setFormat(name)
	case "iscsi", "nbd", "enbd", "drbd":
		p.setOnce("script", &p.Script, "block-"+name)
	case "tapdisk", "tap", "tap2", "aio", "ioemu", "file", "phy":
	default:
		return false
	}
	p.prefixed = true
	return true
}

// flag applies a parameter without a value, and reports whether it is one.
func (p *diskParser) flag(name string) bool {
	switch name {
	case "cdrom":
		p.CD = true
	case "discard", "no-discard":
		p.NoDiscard = name == "no-discard"
	case "trusted", "untrusted":
		p.Untrusted = name == "untrusted"
	case "colo", "no-colo":
		p.colo = name == "colo"
	case "direct-io-safe": // describes the original storage, not what the guest sees
	default:
		return false
	}
	return true
}

func (p *diskParser) named(key, value string) {
	switch key {
	case "format":
		p.setFormat(value)
	case "vdev":
		p.hasDevice = true
		if device, is := strings.CutSuffix(value, ":cdrom"); is {
			p.fail("write vdev=%s,devtype=cdrom", device)
			value, p.CD = device, true
		}
		p.setOnce(key, &p.Device, value)
	case "access":
		p.setAccess(value)
	case "devtype":
		p.setType(value)
	case "script":
		p.setOnce(key, &p.Script, value)
	case "backend":
		p.setOnce(key, &p.backend, value)
	case "backendtype":
		p.choose(key, &p.BackendType, value, "phy", "qdisk", "tap", "standalone")
	case "specification":
		p.choose(key, &p.specification, value, "xen", "virtio")
	case "grant_usage", "colo-host", "colo-port", "colo-export", "active-disk", "hidden-disk": // only for virtio and COLO
	default:
		p.fail("xl knows no parameter %s=", key)
	}
}

func (p *diskParser) positional(value string) {
	switch {
	case !p.hasTarget:
		p.setTarget(value)
	case !p.prefixed && p.Format == "":
		if p.Target == "" && strings.Contains(value, ":") { // an empty drive of the old form: ",hdc:cdrom,r"
			p.setDevice(value)
			value = "empty"
		}
		p.setFormat(value)
	case !p.hasDevice:
		p.setDevice(value)
	case !p.hasAccess:
		p.hasAccess = true
		p.setAccess(value)
	default:
		p.fail("%q is one parameter too many", value)
	}
}

func (p *diskParser) setTarget(value string) {
	p.hasTarget = true
	p.setOnce("target", &p.Target, value)
}

// setDevice reads a positional vdev, which may end with the type of the device.
func (p *diskParser) setDevice(value string) {
	p.hasDevice = true
	if i := strings.LastIndexByte(value, ':'); i >= 0 {
		p.setType(value[i+1:])
		value = value[:i]
	}
	p.setOnce("vdev", &p.Device, value)
}

func (p *diskParser) setType(value string) {
	p.CD = value == "cdrom"
	p.oneOf("devtype", value, "disk", "cdrom")
}

func (p *diskParser) setAccess(value string) {
	value = cmp.Or(value, "rw")
	p.ReadOnly = value != "rw" && value != "w"
	p.oneOf("access", value, "rw", "w", "ro", "r")
}

func (p *diskParser) setFormat(value string) {
	p.choose("format", &p.Format, cmp.Or(value, "raw"), "raw", "qcow", "qcow2", "vhd", "qed", "empty")
}

// setOnce sets a string that may be given only once, unless it was empty.
func (p *diskParser) setOnce(key string, to *string, value string) {
	if *to != "" {
		p.fail("it has both %s=%s and %[1]s=%[3]s", key, *to, value)
	}
	*to = value
}

// choose sets one of a few values, which may be repeated but not changed.
func (p *diskParser) choose(key string, to *string, value string, known ...string) {
	p.oneOf(key, value, known...)
	if *to != value {
		p.setOnce(key, to, value)
	}
}

func (p *diskParser) oneOf(key, value string, known ...string) {
	if !slices.Contains(known, value) {
		p.fail("its %s is %q, which is none of %s", key, value, strings.Join(known, ", "))
	}
}

func (p *diskParser) finish() (Disk, error) {
	switch {
	case !p.hasDevice:
		p.fail("it has no device name, such as vdev=xvda")
	case !p.hasTarget && !p.CD:
		p.fail("it has no target")
	}
	if p.Format == "" || p.CD && p.Target == "" {
		p.Format = "raw"
	}
	p.ReadOnly = p.ReadOnly || p.CD
	switch {
	case !IsDom0(p.backend):
		p.Special = "backend=" + p.backend
	case p.BackendType == "tap" || p.BackendType == "standalone":
		p.Special = "backendtype=" + p.BackendType
	case p.specification == "virtio":
		p.Special = "specification=virtio"
	case p.colo:
		p.Special = "colo"
	}
	return p.Disk, p.err
}

// IsDom0 reports whether the backend of a disk or NIC is dom0, and not a driver domain.
func IsDom0(backend string) bool { return backend == "" || backend == "0" || backend == "Domain-0" }
