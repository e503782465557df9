package operate

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/pquerna/otp/totp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
)

func pipePassword(t *testing.T, m *daemontest.Member, input string, args ...string) (string, error) {
	var out bytes.Buffer
	cmd := accessPasswordCommand(Terminal{In: strings.NewReader(input), Out: &out, Err: &out, Now: time.Now, Dial: daemontest.Client})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(append(args, "--socket", m.Socket))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// addRootWithTOTP returns the secret of the new user's codes.
func addRootWithTOTP(t *testing.T, m *daemontest.Member, password string) string {
	const secret = "PLANTEDINTOTPPLANTEDINTOTP234567"
	_, err := pipePassword(t, m, password, "root", "--role", "admin")
	require.NoError(t, err)
	code, err := totp.GenerateCode(secret, time.Now())
	require.NoError(t, err)
	client := api.ServiceClient(daemontest.Client(m.Socket), holdfastv1connect.NewPasswordsClient)
	_, err = client.ConfirmTOTP(t.Context(), connect.NewRequest(&v1.ConfirmTOTPRequest{Secret: secret, Code: code}))
	require.NoError(t, err)
	return secret
}

func TestRootResetsAPassword(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		addRootWithTOTP(t, p.A, "first password\r\n")
		for input, want := range map[string]string{"": "the password is empty", "short\n": "10 to 256", "first line\nsecond line\n": "control"} {
			_, err := pipePassword(t, p.B, input, "root")
			assert.ErrorContains(t, err, want)
		}
		_, err := pipePassword(t, p.B, "", "root", "in-an-argument")
		require.ErrorContains(t, err, "only the name of a user")

		out, err := pipePassword(t, p.B, "second password\n", "root")
		require.NoError(t, err)
		assert.Regexp(t, `^Set the password of root.\n.*--remove-totp\nRemote access is off`, out)
		assert.Contains(t, succeeds(t, p.A, "access", "list"), " yes, with TOTP\n")
		succeeds(t, p.W, "access", "password", "root", "--remove-totp")
		assert.Contains(t, succeeds(t, p.A, "access", "list"), " yes\n")

		p.W.PowerOff()
		_, _, code := holdfast(t, p.A.Socket, "access", "password", "root", "--remove")
		assert.Equal(t, exitUnfinished, code)
		assert.NotContains(t, succeeds(t, p.A, "access", "list"), "yes")
	})
}

func TestATerminalAsksForThePasswordTwice(t *testing.T) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer keyboard.Close()
	require.NoError(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer tty.Close()
	_, err = keyboard.WriteString("one\nanother\n the same \n the same \n")
	require.NoError(t, err)

	a := asking{Terminal: Terminal{In: tty, Err: io.Discard}}
	_, err = a.readNewPassword(t.Context())
	assert.ErrorContains(t, err, "differ")
	password, err := a.readNewPassword(t.Context())
	require.NoError(t, err)
	assert.Equal(t, " the same ", password)
}

func TestPasswordFileAsWindowsSavesIt(t *testing.T) {
	for _, file := range []string{"\xef\xbb\xbfp\xc3\xa4ss\r\n", "\xff\xfep\x00\xe4\x00s\x00s\x00\r\x00\n\x00"} {
		a := asking{Terminal: Terminal{In: strings.NewReader(file), Err: io.Discard}}
		password, err := a.readNewPassword(t.Context())
		require.NoError(t, err)
		assert.Equal(t, "päss", password)
	}
}
