package compat

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// bootError is why a fails to boot web.
const bootError = "the kernel is missing"

// storeAlarms leaves two alarms open: a has failed to boot web, and the disk of db was changed from dom0. The same had happened to
// kept, whose changed copy was chosen.
func (p *pool) storeAlarms() {
	p.addVM("web")
	p.addVM("kept")
	p.changeFromDom0("kept")
	p.a.succeeds("keep-copy kept --on a --confirm kept --when-ready")
	p.requireData("kept", 2*diskBlocks)

	p.a.succeeds("stop web --when-ready")
	p.a.writeFile("web"+unbootableSuffix, []byte(bootError))
	p.a.succeeds("start web --no-wait")
	p.w.awaitToDo(bootError)
	p.b.await("web to move", func(s *v1.StatusResponse) bool { return findVM(s, "web").GetRunsOn() == "b" })
	p.changeFromDom0("db")
}

// changeFromDom0 stops a VM, puts the next diskBlocks writes onto its device on a, and waits for the alarm.
func (p *pool) changeFromDom0(vm string) {
	p.a.succeeds("stop " + vm + " --when-ready")
	p.a.awaitFile("baseline-" + vm)
	var image []byte
	for number := range diskBlocks {
		image = append(image, block(vm+".disk", diskBlocks+number)...)
	}
	p.a.writeFile(vm+"-xvda.img", image)
	p.w.awaitToDo("keep-copy " + vm)
}

// openAlarms: the alarms are still open, and the commands that they name end them.
func (p *pool) openAlarms() {
	require.NoError(p.t, os.Remove(filepath.Join(p.a.state, "web"+unbootableSuffix))) // so only the log has the error
	p.start()
	p.requireData("kept", 2*diskBlocks)
	for _, m := range p.members() {
		m.awaitToDo(bootError)
		m.awaitToDo("keep-copy db")
	}
	p.a.succeeds("keep-copy db --on b --confirm db --when-ready")
	p.requireData("db", diskBlocks)
	p.a.succeeds("clear --when-ready")
	p.requireData("web", diskBlocks)
	p.a.awaitNothingToDo()
}

// storeOverride has b take db over without quorum, and write on. The logs of a and w are from before that.
func (p *pool) storeOverride() {
	p.w.kill()
	p.a.kill()
	p.b.await("the loss of quorum", func(s *v1.StatusResponse) bool {
		return !s.Majority && findMember(s, "a").GetState() == v1.Member_SILENT && findMember(s, "w").GetState() == v1.Member_SILENT
	})
	p.b.succeeds("declare-dead a --confirm a --when-ready")
	p.b.awaitRunning(v1.VM_ONE_COPY)
	p.b.write("db.disk", diskBlocks, storedWrites)
}

// openOverride: b still runs db alone, and the others adopt its history when they return.
func (p *pool) openOverride() {
	p.b.start()
	p.b.awaitRunning(v1.VM_ONE_COPY)
	p.b.verify("db.disk", storedWrites, diskBlocks)
	p.returnAfterOverride()
	p.requireResyncFromB()
}

// returnAfterOverride starts w, and then a. Together they would have quorum with the replaced log.
func (p *pool) returnAfterOverride() {
	p.w.start()
	p.w.await("the log of b", func(s *v1.StatusResponse) bool { return s.Majority && findVM(s, "db").GetRunsOn() == "b" })
	p.a.start()
}

// requireResyncFromB checks that a gets what db has written on b.
func (p *pool) requireResyncFromB() {
	p.awaitRedundant(1)
	p.b.succeeds("migrate db --when-ready")
	p.a.awaitRunning(v1.VM_REDUNDANT)
	p.a.verify("db.disk", storedWrites, diskBlocks)
}

// storeDroppedVM has b override the quorum without knowing of web, whose disk and snapshot stay on a.
func (p *pool) storeDroppedVM() {
	p.a.succeeds("stop db --when-ready")
	p.a.succeeds("forget db --confirm db --when-ready") // or b would refuse the override, because its copy may be outdated
	p.b.awaitFile("disks/db.released")
	p.b.succeeds("set b site=north --when-ready") // its entry records that the earlier ones are committed
	p.b.kill()
	p.a.succeeds("protect web none --boot --when-ready --from " + p.a.saveConfig("web", p.a.configure("web", 1)))
	p.a.awaitFile("web" + bootedSuffix)
	p.a.write("web.disk", 0, diskBlocks)
	p.a.succeeds("snapshot take web first --when-ready")
	p.a.kill()
	p.w.kill()
	p.b.start()
	p.b.awaitSilence("a", "w")
	p.b.succeeds("declare-dead a --confirm a --when-ready")
	p.w.start()
	p.w.awaitToDoCodes("DROPPED")
	p.a.start()
	p.w.awaitToDoCodes("SNAPSHOT_UNUSED")
	p.a.await("its unused disks to be in the log", func(*v1.StatusResponse) bool { return strings.Contains(p.w.readFile("log"), `"claimed":true`) })
	p.a.succeeds("set a site=north --when-ready") // likewise
}

// openDroppedVM: the pool still reports what it has lost, and web can be protected again with its data.
func (p *pool) openDroppedVM() {
	p.b.start()
	p.w.start()
	p.w.awaitToDoCodes("DROPPED", "SNAPSHOT_UNUSED")
	p.a.start()
	p.a.awaitToDo("web-xvda.img") // where its newest data is
	p.a.succeeds("protect web ha --force --boot --second b --when-ready --from " + filepath.Join(p.a.state, "web.cfg"))
	p.requireData("web", diskBlocks)
}

// awaitSilence waits until the member counts some others as unreachable.
func (m *process) awaitSilence(names ...string) {
	m.t.Helper()
	for _, name := range names {
		m.await("the loss of "+name, func(s *v1.StatusResponse) bool { return findMember(s, name).GetState() == v1.Member_SILENT })
	}
}

// outdateB kills b, has db overwrite its disk on a, and kills a.
func (p *pool) outdateB() {
	p.b.kill()
	p.a.awaitRunning(v1.VM_ONE_COPY)
	p.a.write("db.disk", 2*diskBlocks, 3*diskBlocks)
	p.a.kill()
}

// storeForcedStart starts db from the outdated copy on b, while a is off.
func (p *pool) storeForcedStart() {
	p.outdateB()
	p.b.start()
	p.b.await("the current log, and quorum without a", func(s *v1.StatusResponse) bool {
		current := findVM(s, "db").GetRevision() == findVM(p.w.status(), "db").GetRevision()

		return current && s.Majority && findMember(s, "a").GetState() == v1.Member_SILENT
	})
	p.b.succeeds("force-start db --on b --confirm db --when-ready")
	p.b.awaitRunning(v1.VM_ONE_COPY)
	p.b.write("db.disk", diskBlocks, storedWrites)
}

// openForcedStart: the copy on b remains the one that counts when a returns.
func (p *pool) openForcedStart() {
	p.start()
	p.b.awaitRunning(v1.VM_REDUNDANT)
	p.requireResyncFromB()
}

// storeSplitBrain has b take db over without knowing that its copy is outdated. Then a returns, and keeps its own copy.
func (p *pool) storeSplitBrain() {
	p.outdateB()
	p.w.kill()
	p.b.start()
	p.b.succeeds("force-start db --on b --confirm db --no-wait --within 10m") // it waits for the override
	p.storeOverride()
	p.returnAfterOverride()
	p.w.awaitToDo("discard-copy db")
}

// openSplitBrain: the kept copy is not overwritten until the operator discards it.
func (p *pool) openSplitBrain() {
	p.start()
	p.b.awaitRunning(v1.VM_ONE_COPY)
	p.a.awaitToDo("discard-copy db")
	kept, err := os.ReadFile(filepath.Join(p.a.state, "db-xvda.img"))
	require.NoError(p.t, err)
	require.True(p.t, bytes.HasPrefix(kept, block("db.disk", 2*diskBlocks)), "the kept copy has changed")
	p.b.succeeds("discard-copy db --on a --confirm db --when-ready")
	p.requireResyncFromB()
}

// storeBadBlock damages the first block of db while a has the only current copy, and has the guest find that.
func (p *pool) storeBadBlock() {
	p.b.kill()
	p.a.awaitRunning(v1.VM_ONE_COPY)
	p.a.write("db.disk", diskBlocks, 2*diskBlocks)
	device, err := os.OpenFile(filepath.Join(p.a.state, "db-xvda.img"), os.O_WRONLY, 0)
	require.NoError(p.t, err)
	_, err = device.WriteString("damage")
	require.NoError(p.t, errors.Join(err, device.Close()))
	require.Error(p.t, p.a.dial("db.disk").Read(0, make([]byte, blockBytes)))
	p.a.awaitFile("disks/db/holes")
}

// openBadBlock: only that block is unreadable, until the guest overwrites it.
func (p *pool) openBadBlock() {
	p.w.start()
	p.a.start()
	p.a.awaitRunning(v1.VM_ONE_COPY)
	p.a.verify("db.disk", 2*diskBlocks, diskBlocks-1)
	require.Error(p.t, p.a.dial("db.disk").Read(0, make([]byte, blockBytes)))
	p.a.write("db.disk", 2*diskBlocks, 2*diskBlocks+1)
	p.b.start()
	p.requireData("db", 2*diskBlocks+1)
}

// awaitFile waits until the member's state folder has a file.
func (m *process) awaitFile(name string) {
	m.t.Helper()
	m.await("the file "+name, func(*v1.StatusResponse) bool {
		_, err := os.Stat(filepath.Join(m.state, name))
		return err == nil
	})
}
