package install

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// example returns the answer file in the manual.
func example(t testing.TB) string {
	page, err := os.ReadFile("../../../docs/reference/answer-file.md")
	require.NoError(t, err)
	return strings.TrimPrefix(strings.Split(string(page), "```")[1], "toml\n")
}

func TestMistakesInAnswers(t *testing.T) {
	_, err := parseAnswers(example(t))
	require.NoError(t, err)
	for _, c := range []struct{ old, new, want string }{
		{"password", "pasword", `line 3: unknown key "pasword"`},
		{`battery"`, "battery", "line 3, column"},
		{"correct horse ", "", "password needs 10"},
		{" horse ", `\nroot:`, "control characters"},
		{`"host"`, `"master"`, "the role"},
		{`"a"`, `"a b"`, "not a valid name"},
		{`"a"`, "1", "one value in quotes"},
		{`["sda", "sdb"]`, "[]", "must name the disk"},
		{`["sda", "sdb"]`, `"sda"`, "a list is needed"},
		{"/24", "", "prefix length"},
		{".11/24", ".255/24", "cannot be the address"},
		{`"10.0.0.1"`, `"10.0.1.1"`, "the gateway"},
		{"10.0.0.11/24", "dhcp", "from the DHCP server"},
		{"gateway", "dns = ['dns.example']\ngateway", "DNS server"},
		{"gateway", "ntp = ['a b']\ngateway", "time server"},
		{"role", "xen-options = '$x'\nrole", "xen-options"},
		{"role", "serial-console = 'COM1'\nrole", "serial-console"},
		{"role", "finish = 'halt'\nrole", "finish"},
		{"role", "ssh-keys = ['id.pub']\nrole", "ssh-keys"},
		{"role", "ssh-keys = ['" + sshKey[:60] + "']\nrole", "ssh-keys"},
		{"gateway", "ntp = ['10.0.0.300']\ngateway", "time server"},
		{"gateway", "dns = ['255.255.255.0']\ngateway", "DNS server"},
		{"name =", "name\u00a0=", "line 2, column 5: there is a no-break space"},
		{"name = ", "name =\u00a0", "no-break space"},
		{"gateway", "vlan = 4095\ngateway", "from 2 to 4094"},
		{"gateway", "vlan = '30'\ngateway", "a number without quotes"},
		{"gateway", "bond = ['eno1', 'eno2']\ngateway", "either network.nic or network.bond"},
		{"gateway", "bond-mode = '802.3ad'\ngateway", "at least two NICs"},
		{"gateway", "bond-mode = 'balance-rr'\ngateway", "bond-mode must be"},
	} {
		_, err := parseAnswers(strings.Replace(example(t), c.old, c.new, 1))
		require.ErrorContains(t, err, c.want)
		assert.NotContains(t, err.Error(), "battery")
	}
}

func TestIPv6(t *testing.T) {
	j := job{nic: nic{name: "eno1"}}
	j.Network = network{Address: "fd00::11/64", Gateway: "fe80::1"}
	require.NoError(t, j.Network.check())
	assert.Equal(t, "auto eno1\niface eno1 inet6 static\n\taddress fd00::11/64\n\tgateway fe80::1\n", j.stanza())
}

// No accepted value can add a line or a command to the files that it is written to.
func FuzzAnswers(f *testing.F) {
	f.Add(example(f))
	f.Fuzz(func(t *testing.T, text string) {
		if a, err := parseAnswers(text); err == nil {
			values := a.Name + a.XenOptions + a.KernelOptions + a.Network.Address + a.Network.Gateway
			assert.False(t, strings.ContainsAny(values, "\n\"$`\\"), values)
			assert.NotContains(t, a.Password, "\n")
		}
	})
}
