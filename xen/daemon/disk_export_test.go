package daemon

import (
	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// StoredDefinition returns a VM's definition as the pool's log has it.
func (d *Daemon) StoredDefinition(name string) (text []byte, err error) {
	err = d.inLoop(func() {
		text = []byte(d.node.Pool().Document(model.DocumentKey{VM: d.findVM(name), Number: documentDefinition}).Data)
	})
	return text, err
}

// DropDiskProperties rewrites the definition of a VM with one disk as an earlier release would have stored it.
func (d *Daemon) DropDiskProperties(name string) error {
	return d.rewrite(d.ctx, func() (model.Order, error) {
		id := d.findVM(name)
		definition, _ := d.definition(id)
		definition.Disks.Properties = hypervisor.DiskProperties{}
		return d.write(model.DocumentKey{VM: id, Number: documentDefinition}, definition), nil
	})
}
