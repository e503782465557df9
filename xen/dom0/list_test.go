package dom0

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestListDomains(t *testing.T) {
	names, err := listDomains(nodes{
		"/local/domain/0/name": "Domain-0", "/local/domain/1/name": "db", "/local/domain/2/name": "db-dm", "/local/domain/2/target": "1",
		"/local/domain/3/name": "crm-dm", "/local/domain/4/domid": "4",
	})
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"db", "crm-dm"}, names)
}
