package status

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/settings"
)

// OnAdvice adds a source of StatusResponse.Advice, which is called in the loop. It must be added before the node starts.
func (r *Reporter) OnAdvice(adviser func() []string) { r.advisers = append(r.advisers, adviser) }

// addSettings adds the pool's settings without their secrets, the mutes, and the advice.
func (w *view) addSettings(s *v1.StatusResponse) {
	s.Settings = &v1.PoolSettings{FailureDetectionMs: new(uint32(w.node.FailureDetection().Milliseconds()))}
	s.EffectiveFailureDetectionMs = s.Settings.GetFailureDetectionMs() * uint32(w.cfg.Health.Patience())
	s.Settings.Values, s.Settings.Customized = settings.Show(w.node)
	for _, m := range settings.Mutes(w.node, time.Now()) {
		if m.Kind != settings.Drill {
			s.Mutes = append(s.Mutes, &v1.Muted{Name: m.Name, Until: timestamppb.New(m.Until), Author: m.Author, Reason: m.Reason})
		}
	}
	switch values := settings.Read(w.node); {
	case values.Mail.Missing() != "":
		s.Advice = append(s.Advice, "the mail settings are incomplete: holdfast settings "+values.Mail.Missing()+"=VALUE")
	case !values.Notifies():
		s.Advice = append(s.Advice, "no alerts configured. To set up mail: holdfast settings mail.server=HOST mail.to=ADDRESS")
	}
	for _, adviser := range w.advisers {
		s.Advice = append(s.Advice, adviser()...)
	}
}
