package redact

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSecrets(t *testing.T) {
	for text, want := range map[string]string{
		`cannot reach ftp://backup:s3cr3t@nas/db`:       `cannot reach ftp://(hidden)@nas/db`,
		`smb://backup:p@ss/word@nas/db`:                 `smb://(hidden)@nas/db`,
		`+ export RESTIC_PASSWORD='two words'`:          `+ export RESTIC_PASSWORD=(hidden)`,
		`+ BORG_PASSPHRASE=abc SSHPASS=def borg create`: `+ BORG_PASSPHRASE=(hidden) SSHPASS=(hidden) borg create`,
		`+ AWS_SECRET_ACCESS_KEY=a/b B2_ACCOUNT_KEY=c`:  `+ AWS_SECRET_ACCESS_KEY=(hidden) B2_ACCOUNT_KEY=(hidden)`,
		`+ upload --password abc --token=def db.tar`:    `+ upload --password (hidden) --token=(hidden) db.tar`,
		`> Authorization: Bearer abc.def`:               `> Authorization: Bearer (hidden)`,
		`+ curl -u backup:abc -T - https://nas`:         `+ curl -u (hidden) -T - https://nas`,
		`+ smbclient //nas/db -U 'backup%a b'`:          `+ smbclient //nas/db -U (hidden)`,
		`+ sshpass -p abc ssh nas`:                      `+ sshpass -p (hidden) ssh nas`,
		`{"user":"backup","access_token":"a\"b"}`:       `{"user":"backup","access_token":"(hidden)"}`,
		`+ sudo -u backup rsync db nas:db`:              `+ sudo -u backup rsync db nas:db`,
		`Fatal: wrong password or no key found`:         `Fatal: wrong password or no key found`,
		`ssh://nas:22/backups: --password-file is gone`: `ssh://nas:22/backups: --password-file is gone`,
	} {
		assert.Equal(t, want, string(Secrets([]byte(text))))
	}
}
