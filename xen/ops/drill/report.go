package drill

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/settings"
)

var reportKey = model.DocumentKey{Number: node.DocumentLastDrill}

// document is the stored form of the last drill. Report is the API's message, to which later releases only add fields.
type document struct {
	Format int             `json:"format"`
	Report json.RawMessage `json:"report"`
}

const format = 1

// longestFirst orders interruptions. One that has not ended is the longest.
func longestFirst(a, b *v1.Drill_Interruption) int {
	length := func(vm *v1.Drill_Interruption) uint32 {
		if vm.Ms == nil {
			return math.MaxUint32
		}
		return *vm.Ms
	}
	return cmp.Or(cmp.Compare(length(b), length(a)), cmp.Compare(a.Vm, b.Vm))
}

// encode returns the document of a report, without its shortest interruptions if the log has no room for all.
func encode(report *v1.Drill) document {
	report = proto.CloneOf(report)
	slices.SortFunc(report.Vms, longestFirst)
	for {
		text, _ := protojson.Marshal(report) // its names have passed through JSON, so they are valid UTF-8
		d := document{format, text}
		if len(node.Create(reportKey, d).Data) <= model.MaxDocument || len(report.Vms) == 0 {
			return d
		}
		omit := max(1, len(report.Vms)/20)
		report.Vms, report.OmittedVms = report.Vms[:len(report.Vms)-omit], report.OmittedVms+uint32(omit)
	}
}

// decode returns nil for a document that is missing, or that this release does not understand.
func decode(data string) *v1.Drill {
	var d document
	report := &v1.Drill{}
	if json.Unmarshal([]byte(data), &d) != nil || d.Format != format ||
		(protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(d.Report, report) != nil {
		return nil
	}
	return report
}

// reportCache saves each status the decoding. The loop owns it.
type reportCache struct {
	data   string
	report *v1.Drill
}

func (r *Runner) stored() *v1.Drill {
	if data := r.node.Pool().Document(reportKey).Data; data != r.cache.data {
		r.cache = reportCache{data, decode(data)}
	}
	return r.cache.report
}

// Last returns the report of the running or the last drill, or nil. It is for the loop.
func (r *Runner) Last() *v1.Drill {
	report := proto.CloneOf(r.stored())
	if report.GetState() != v1.Drill_RUNNING {
		return report
	}
	heard, _ := r.node.Reach()
	if by := r.node.FindMember(report.By); by == model.NoNode {
		markAbandoned(report)
	} else if !heard.Has(by) {
		report.Summary = report.By + ", which measures the drill, is unreachable."
	}
	return report
}

// abandon returns the next command that closes a drill which an earlier daemon of this member has left running, or a zero one. It is for
// the loop.
func (r *Runner) abandon() model.Command {
	report := r.stored()
	if report.GetState() != v1.Drill_RUNNING || report.By != r.node.SelfName() || r.running.Load() {
		return model.Command{}
	}
	label := func(m settings.Mute) bool { return m.Name == report.Host && m.Kind == settings.Drill }
	if slices.ContainsFunc(settings.Mutes(r.node, time.Now()), label) { // it would have a real failure called a drill
		if command, err := settings.MuteCommand(r.node, settings.Mute{Name: report.Host, Kind: settings.Drill}, time.Now()); err == nil {
			return command
		}
	}
	report = proto.CloneOf(report)
	markAbandoned(report)
	return r.node.Write(reportKey, encode(report))
}

func markAbandoned(report *v1.Drill) {
	report.State = v1.Drill_ABANDONED
	report.Summary = "The drill of " + report.Host + " has no result: " + report.By + " stopped measuring it."
}
