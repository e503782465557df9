package manage

import "holdfast/xen/api"

// table returns the row of each command, by the name of its field in DoRequest.order.
//
// Three kinds of command need an administrator: those that lose data or protection, those that change the pool's settings, and those
// that supply a guest's configuration, a path or a device. The toolstack opens or runs these as root, on every host.
//
// A browser is easier to attack and to misclick than a shell. So whatever its role, it may neither lose data nor supply any of those.
func (m *Manager) table() map[string]command {
	return map[string]command{
		// Adding and removing VMs.
		"protect": {
			role: api.Operator, adminIf: hasConfig, reduced: m.doWithoutConfig, browser: not(hasConfig),
			inspect: m.inspectProtect, impact: m.protectImpact,
		},
		"protect_guest": {
			role: api.Admin, line: protectGuestLine, browser: always, forward: hostOfGuest,
			inspect: m.inspectProtectGuest, impact: m.protectImpact,
		},
		"protect_shared": {
			role: api.Admin, line: typed("protect {vm} restart --shared"), confirm: confirmFencing,
			inspect: m.inspectProtectShared, impact: m.protectImpact,
		},
		"import_vm": {role: api.Admin, line: typed("import FILE"), inspect: m.inspectImport},
		"forget":    {role: api.Admin, line: typed("forget {vm}"), confirm: confirm, inspect: m.inspectForget, impact: says(noImpact)},

		// Running VMs.
		"start":     {role: api.Operator, browser: always, inspect: m.inspectStart, impact: m.startImpact},
		"stop":      {role: api.Operator, browser: always, plan: m.planStop, impact: stopImpact},
		"migrate":   {role: api.Operator, browser: always, plan: m.planMigrate, impact: m.migrateImpact},
		"move_copy": {role: api.Operator, browser: always, inspect: m.inspectMoveCopy, impact: says(moveCopyImpact)},

		// Changing VMs.
		"show_config": {role: api.Operator, browser: always, inspect: m.inspectShowConfig},
		"configure": {
			role: api.Admin, line: configureLine, confirm: confirmDiskRemoval,
			inspect: m.inspectConfigure, impact: says(configureImpact),
		},
		"grow": {role: api.Operator, browser: always, forward: m.hostOfGrowth, inspect: m.inspectGrow, impact: says(growImpact)},

		// Backups.
		"backup":  {role: api.Admin, line: typed("backup {vm} FILE"), plan: onlyDryRun("/v1/download", m.planBackup)},
		"restore": {role: api.Admin, line: typed("restore {vm} FILE"), confirm: confirm, inspect: m.inspectRestore},

		// Recovery copies.
		"add_recovery": {
			role: api.Operator, adminIf: mapsBridges, line: addRecoveryLine, browser: not(mapsBridges),
			inspect: m.inspectAddRecovery, impact: says(addRecoveryImpact),
		},
		"remove_recovery": {role: api.Admin, line: typed("recovery remove {vm}"), plan: m.planRemoveRecovery, impact: says(noImpact)},
		"test_recovery":   {role: api.Operator, browser: always, plan: m.planTestRecovery, impact: says(noImpact)},
		"fail_over":       {role: api.Admin, line: typed("recovery start {vm}"), confirm: confirm, inspect: m.inspectFailOver},
		"fail_back":       {role: api.Operator, browser: always, inspect: m.inspectFailBack, impact: m.failBackImpact},

		// Members.
		"maintain":       {role: api.Operator, browser: always, inspect: m.inspectMaintain, impact: m.evacuationImpact},
		"leave":          {role: api.Operator, browser: always, inspect: m.inspectLeave, impact: m.leaveImpact},
		"resume":         {role: api.Operator, browser: always, plan: m.planResume, impact: says(resumeImpact)},
		"clear":          {role: api.Operator, browser: always, plan: planClear, impact: says(clearImpact)},
		"restart_daemon": {role: api.Admin, line: typed("upgrade {member}"), browser: always, inspect: m.inspectRestartDaemon},
		"drill":          {role: api.Admin, line: typed("drill {member}"), confirm: confirmDrill, inspect: m.inspectDrill},

		// Policies and settings.
		"set": {
			role: api.Operator, adminIf: m.maySetHost, line: setLine, obstacle: m.refuseUnknownName, browser: always,
			inspect: m.inspectSet, impact: policyImpact,
		},
		"apart":    {role: api.Operator, browser: always, inspect: m.inspectApartRequest, impact: policyImpact},
		"apply":    {role: api.Admin, line: applyLine, browser: always, inspect: m.inspectApply, impact: policyImpact},
		"place":    {role: api.Operator, browser: always, inspect: m.inspectPlace},
		"settings": {role: api.Admin, line: typed("settings KEY=VALUE"), browser: always, plan: m.planSettings, impact: says(noImpact)},
		"mute":     {role: api.Operator, browser: always, plan: m.planMute, impact: says(noImpact)},

		// Last resorts.
		"declare_dead": {role: api.Admin, line: typed("declare-dead {member}"), confirm: confirm, plan: m.planDeclareDead},
		"force_start":  {role: api.Admin, line: typed("force-start {vm} --on {on}"), confirm: confirm, inspect: m.inspectForceStart},
		"keep_copy":    {role: api.Admin, line: typed("keep-copy {vm} --on {on}"), confirm: confirm, inspect: m.inspectKeepCopy},
		"discard_copy": {
			role: api.Admin, line: typed("discard-copy {vm} --on {on}"), obstacle: refusalOf(m.planDiscardCopy), confirm: confirm,
			plan: m.planDiscardCopy,
		},
	}
}

// Requires says what a command asks of its caller, for the reference. name is that of its field in DoRequest.order. sometimesAdmin
// says that some of its requests need more than role. An unknown command has the role api.Nobody.
func Requires(name string) (role api.Role, sometimesAdmin, confirmed bool) {
	c := new(Manager).table()[name]
	return c.role, c.adminIf != nil, c.confirm != nil
}
