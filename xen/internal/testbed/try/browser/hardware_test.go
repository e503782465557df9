//go:build browser

package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestEditResourcesAndSeeTheLoad(t *testing.T) {
	t.Parallel()
	p := startPool(t, 0)
	b := logIn(t, p)
	edit := func(values map[string]string) {
		b.click(`[data-action=edit-hardware]`)
		b.see(`dialog [name=memory]`)
		for name, value := range values {
			evaluate[string](b, `document.querySelector(%s).value = %s`, fmt.Sprintf("dialog [name=%s]", name), value)
		}
	}
	check := func(phase, text string) {
		b.click(`dialog [data-action=check]`)
		b.seeText(dialog(phase), text)
	}
	confirm := func(result string) {
		b.click(dialog("ready") + ` [data-action=confirm]`)
		b.seeText(dialog("done"), result)
		b.click(`[data-action=close]`)
		// The next action is refused unless the page has the revision with which the VM is redundant again.
		evaluate[bool](b, `import("/core/live.js").then(module => !!(window.model = module))`)
		b.until(`model.poolTime() > %s && model.live.pool.status.redundant`, time.Now().UnixMilli())
	}

	b.visit("#/vm/mail")
	edit(map[string]string{"memory": "6", "bridge-new": "ward", "vlan-new": "30", "disk-new": "0.01", "when": "later"})
	check("ready", "memory from 4096 to 6144 MiB")
	confirm("at its next start")
	b.seeText("main .changes", "on ward in VLAN 30")
	b.checkPage("vm-pending", live)
	b.click(`[data-action=restart-pending]`)
	confirm("mail runs on b")
	b.seeText("main", "ward, VLAN 30")

	edit(map[string]string{"vcpus": "3"})
	other := &v1.Configure{Vm: "mail", Vcpus: new(uint32(4))}
	require.NoError(t, p.Member("a").Do(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_Configure{Configure: other}}))
	b.seeText("main .changes", "vcpus from 2 to 4")
	check("refused", "has changed since you opened it")
	b.click(`[data-action=close]`)
	b.click(`[data-action=discard-pending]`)
	confirm("were discarded")

	edit(map[string]string{"vlan-0": ""})
	b.click(`[name=remove-disk-xvdb]`)
	b.checkPage("edit-resources", live)
	check("ready", "remove disk xvdb; put NIC 0 on ward instead of ward in VLAN 30.")
	b.see(`[data-action=confirm]:disabled`)
	b.click(`input[name=confirm]`)
	b.press("mail")
	confirm("The data of disk xvdb is kept")

	b.visit("#/vm/files")
	for _, series := range []string{"Load", "Written", "Sent"} {
		b.see(`svg.plot[aria-label*="` + series + `: from"]`)
	}
	b.checkPage("vm-load", live)
}
