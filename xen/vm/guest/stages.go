package guest

import (
	"holdfast/engine/model"
	"holdfast/xen/api"
)

// Some stages, at which there can be breakpoints, are known only from the engine's notices.
var (
	noticeStages = map[model.NoticeKind]api.Stage{
		model.NoticeExposed: api.StageExposed, model.NoticeResync: api.StageResyncStarted, model.NoticeCopied: api.StageResyncCopied,
		model.NoticeAttached: api.StageAttached, model.NoticeProtected: api.StageProtected, model.NoticeOverflow: api.StageOverflow,
		model.NoticeClaimed: api.StageClaimed,
	}
	proposalStages = map[string]api.Stage{
		"promote": api.StagePromoteProposed, "detach": api.StageExposeProposed, "attach": api.StageAttachProposed,
		"fail-over": api.StageFailOverProposed,
	}
)

func (v *VM) stageOfNotice(n *model.Notice) {
	stage := noticeStages[n.Kind]
	if n.Kind == model.NoticeProposed {
		stage = proposalStages[n.Detail]
	}
	if stage != "" {
		v.resyncing = v.resyncing || stage == api.StageResyncStarted
		v.env.At(stage)
	}
}

// stageOfMessage is called before the engine gets a message from the other home.
func (v *VM) stageOfMessage(m *model.Message) {
	if m.Kind == model.MsgMirrorAck {
		v.env.At(api.StageWriteRemoteDone)
	}
	if !v.resyncing {
		return
	}
	if total, left := v.env.Node.Resync(v.ID()); total > 0 && left <= (total+1)/2 {
		v.resyncing = false
		v.env.At(api.StageResyncHalfway)
	}
}
