package daemon

import (
	"holdfast/engine/model"
	"holdfast/xen/api"
)

// noticed are the stages that the engine tells itself.
var noticed = map[model.NoticeKind]api.Stage{
	model.NoticeExposed: api.StageExposed, model.NoticeResync: api.StageResyncStarted, model.NoticeCopied: api.StageResyncCopied,
	model.NoticeAttached: api.StageAttached, model.NoticeProtected: api.StageProtected,
}

// proposals are the same by what the pool is asked for.
var proposals = map[string]api.Stage{
	"promote": api.StagePromoteProposed, "detach": api.StageExposeProposed, "attach": api.StageAttachProposed,
}

// atNotice stands still where a notice says that the VM is.
func (d *Daemon) atNotice(n *model.Notice) {
	v := d.vms[n.VM]
	if v == nil {
		return
	}
	stage := noticed[n.Kind]
	if n.Kind == model.NoticeProposed {
		stage = proposals[n.Detail]
	}
	v.resyncs = v.resyncs || stage == api.StageResyncStarted
	v.at(stage)
}

// atMessage stands still where a message of the other home says that the VM is, before the engine hears it.
func (v *vm) atMessage(m *model.Message) {
	if m.Kind == model.MsgMirrorAck {
		v.at(api.StageWriteRemoteDone)
	}
	if !v.resyncs {
		return
	}
	if total, left := v.d.node.Resync(v.id); total > 0 && left <= (total+1)/2 {
		v.resyncs = false
		v.at(api.StageResyncHalfway)
	}
}
