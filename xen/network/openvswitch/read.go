package openvswitch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// Read returns the configuration, from one transaction. It fails if Open vSwitch is installed and its database does not answer.
func Read() (*Config, error) {
	out, err := run("ovs-vsctl", "--format=json", "--data=json",
		"--", "--columns=_uuid,name,type,options,ofport,external_ids", "list", "Interface",
		"--", "--columns=_uuid,tag,trunks,vlan_mode,fake_bridge,interfaces,bond_mode,bond_active_slave,lacp", "list", "Port",
		"--", "--columns=name,datapath_type,ports", "list", "Bridge",
		"--", "--columns=other_config", "list", "Open_vSwitch")
	if errors.Is(err, exec.ErrNotFound) {
		return &Config{}, nil
	}
	var c *Config
	if err == nil {
		c, err = parse(out)
	}
	if err != nil {
		return nil, fmt.Errorf("read the configuration of Open vSwitch: %w", err)
	}
	return c, nil
}

// parse reads the tables that Read asks for.
func parse(text []byte) (*Config, error) {
	d := decoder{tables: json.NewDecoder(bytes.NewReader(text))}
	c, interfaces, ports := &Config{userspace: map[string]bool{}}, map[uuid]iface{}, map[uuid]*port{}
	for _, row := range d.table() {
		var id uuid
		var i iface
		var options dictionary
		var number set[int]
		d.scan(row, &id, &i.name, &i.kind, &options, &number, &i.externalIDs)
		i.peer, i.number = options["peer"], number.or(-1)
		interfaces[id] = i
	}
	for _, row := range d.table() {
		var id uuid
		var p port
		var tag, trunks set[int]
		var mode, bondMode, active, lacp set[string]
		var members set[uuid]
		d.scan(row, &id, &tag, &trunks, &mode, &p.fake, &members, &bondMode, &active, &lacp)
		if bondMode.or("active-backup") == "active-backup" {
			p.activeMAC = active.or("")
		} else {
			p.balancedWithoutLACP = lacp.or("off") == "off"
		}
		p.tag, p.trunks, p.mode = tag.or(NoTag), slices.Sorted(slices.Values(trunks)), mode.or("")
		for _, member := range members {
			p.interfaces = append(p.interfaces, interfaces[member])
		}
		ports[id] = &p
	}
	for _, row := range d.table() {
		var name, datapath string
		var members set[uuid]
		d.scan(row, &name, &datapath, &members)
		c.userspace[name] = datapath != "" && datapath != "system"
		for _, member := range members {
			if p := ports[member]; p != nil {
				p.bridge, c.ports = name, append(c.ports, p)
			}
		}
	}
	for _, row := range d.table() {
		var other dictionary
		d.scan(row, &other)
		c.offload = strings.EqualFold(other["hw-offload"], "true")
	}
	return c, d.err
}

// decoder reads the output of ovs-vsctl, and keeps the first error.
type decoder struct {
	tables *json.Decoder
	err    error
}

func (d *decoder) table() [][]json.RawMessage {
	var table struct{ Data [][]json.RawMessage }
	if d.err == nil {
		d.err = d.tables.Decode(&table)
	}
	return table.Data
}

func (d *decoder) scan(row []json.RawMessage, columns ...any) {
	if d.err == nil && len(row) != len(columns) {
		d.err = fmt.Errorf("a row has %d columns instead of %d", len(row), len(columns))
	}
	for i := 0; i < len(row) && d.err == nil; i++ {
		d.err = json.Unmarshal(row[i], columns[i])
	}
}

// The types of RFC 7047, section 5.1.
type (
	uuid       [2]string // "uuid", and the UUID
	set[T any] []T
	dictionary map[string]string
)

// unwrap decodes the value in ["kind", value], and reports whether the text has that form.
func unwrap(text []byte, kind string, value any) (is bool, err error) {
	var pair [2]json.RawMessage
	if json.Unmarshal(text, &pair) != nil || string(pair[0]) != `"`+kind+`"` {
		return false, nil
	}
	return true, json.Unmarshal(pair[1], value)
}

func (s *set[T]) UnmarshalJSON(text []byte) error {
	if is, err := unwrap(text, "set", (*[]T)(s)); is {
		return err
	}
	*s = make([]T, 1) // a set of one is written as that element
	return json.Unmarshal(text, &(*s)[0])
}

// or returns the value of an optional column.
func (s set[T]) or(otherwise T) T {
	if len(s) == 0 {
		return otherwise
	}
	return s[0]
}

func (d *dictionary) UnmarshalJSON(text []byte) error {
	var pairs [][2]string
	if is, err := unwrap(text, "map", &pairs); !is || err != nil {
		return fmt.Errorf("%.40s is not a map", text)
	}
	*d = dictionary{}
	for _, pair := range pairs {
		(*d)[pair[0]] = pair[1]
	}
	return nil
}
