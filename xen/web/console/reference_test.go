package console

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member/setting"
	"holdfast/xen/ops/manage"
	"holdfast/xen/testbed/reference"
)

const tablesScript = `// Generated from the tables of commands, routes and settings by "make reference". Do not edit.

/** The least role for each command, by the name of its field in DoRequest.order. */
export const commandRoles = /** @type {const} */ ({
%s});

/** The least role for the other routes that the console offers only to some users. */
export const routeRoles = /** @type {const} */ ({
%s});

/** All settings. actions/setting_fields.js describes the columns. */
export const settings = {
%s};
`

func TestReference(t *testing.T) {
	reference.CheckFile(t, "xen/web/console/web/model/tables.js", fmt.Sprintf(tablesScript, commandRows(), routeRows(t), settingRows(t)))
}

func commandRows() string {
	var rows strings.Builder
	commands := new(v1.DoRequest).ProtoReflect().Descriptor().Oneofs().ByName("order").Fields()
	for i := range commands.Len() {
		name := string(commands.Get(i).Name())
		role, _, _ := manage.Requires(name)
		fmt.Fprintf(&rows, "  %s: %q,\n", name, role.Name())
	}
	return rows.String()
}

func routeRows(t *testing.T) string {
	var rows strings.Builder
	for _, path := range []string{rpc.AccessListUsersProcedure, rpc.AccessRemoveUserProcedure, rpc.AlertsTestProcedure, "/v1/screen", "/v1/serial"} {
		role, exists := api.LeastRole(path)
		require.True(t, exists, path)
		fmt.Fprintf(&rows, "  %q: %q,\n", strings.TrimPrefix(path, "/holdfast.v1."), role.Name())
	}
	return rows.String()
}

func settingRows(t *testing.T) string {
	var rows strings.Builder
	for _, s := range setting.Table {
		var scopes []string
		for _, scope := range []setting.Scope{setting.Pool, setting.Member, setting.Group, setting.VM} {
			if s.Scope&scope != 0 {
				scopes = append(scopes, scope.String())
			}
		}
		row, err := json.Marshal(struct {
			Scopes   []string `json:"scopes"`
			OwnField bool     `json:"ownField,omitempty"`
			Default  string   `json:"default"`
			Choices  []string `json:"choices,omitempty"`
			Range    string   `json:"range"`
			Help     string   `json:"help"`
		}{scopes, s.Field != "", s.Default, s.Type.Choices, s.Type.Range, s.Help})
		require.NoError(t, err)
		fmt.Fprintf(&rows, "  %q: %s,\n", s.Name, row)
	}
	return rows.String()
}
