package manage

import "holdfast/xen/api"

// table returns the row of each command, by the name of its field in DoRequest.order.
//
// Three kinds of command need an administrator: those that lose data or protection, those that change the pool's settings, and those
// that supply a guest's configuration, a path or a device. The toolstack opens or runs these as root, on every host.
//
// Package api refuses a browser any command that is not on its allow-list, whichever Member it serves.
func (m *Manager) table() map[string]command {
	return map[string]command{
		// Adding and removing VMs.
		"protect": {
			role: api.Operator, adminIf: hasConfig, reduced: m.protect.doWithoutConfig, form: m.formOfProtect,
			inspect: m.protect.inspectProtect, impact: m.protect.protectImpact,
		},
		"protect_guest": {
			role: api.Admin, line: protectGuestLine, forward: hostOfGuest, form: m.formOfProtect,
			inspect: m.protect.inspectProtectGuest, impact: m.protect.protectImpact,
		},
		"protect_shared": {
			role: api.Admin, line: typed("protect {vm} restart --shared"), confirm: confirmFencing, form: m.formOfProtect,
			inspect: m.protect.inspectProtectShared, impact: m.protect.protectImpact,
		},
		"create_vm": {
			role: api.Admin, line: typed("create {vm}"), forward: hostOfNewVM,
			inspect: m.imports.inspectCreate, impact: says("{vm} boots. Other VMs notice nothing."),
		},
		"clone_vm": {
			role: api.Admin, line: cloneLine, forward: m.clones.hostOfClone, form: formOfClone, inspect: m.backups.ofNewestCopy(m.clones.inspectClone),
		},
		"delete_vm": {role: api.Admin, line: typed("delete {vm}"), confirm: confirm, plan: m.forget.planDelete},
		"import_vm": {role: api.Admin, line: typed("import FILE"), form: formOfImport, inspect: m.imports.inspectImport},
		"forget":    {role: api.Admin, line: typed("forget {vm}"), confirm: confirm, inspect: m.forget.inspectForget, impact: says(forgetImpact)},

		// Running VMs.
		"start":   {role: api.Operator, inspect: m.power.inspectStart, impact: m.power.startImpact},
		"reboot":  {role: api.Operator, forward: m.hostOfReboot, form: m.formOfReboot, inspect: m.power.inspectReboot},
		"stop":    {role: api.Operator, plan: m.power.planStop, impact: m.power.stopImpact},
		"migrate": {role: api.Operator, inspect: m.moves.inspectMigrate, impact: m.moves.migrateImpact},
		"move_copy": {
			role: api.Operator, adminIf: m.moves.movesSharedVM, line: typed("move-copy {vm} --from {from} --to {to}"),
			forward: m.moves.hostOfSharedMove, inspect: m.moves.inspectMoveCopy, impact: says(moveCopyImpact),
		},

		// Changing VMs.
		"show_config": {role: api.Operator, plan: m.config.planShowConfig},
		"configure": {
			role: api.Admin, line: configureLine, confirm: confirmDiskRemoval, form: formOfConfigure,
			inspect: m.config.inspectConfigure, impact: says(configureImpact),
		},
		"change_disc": {
			role: api.Operator, adminIf: insertsDisc, line: typed("disc {vm} {iso}"), forward: m.hostOfRunning,
			inspect: m.disc.inspectChangeDisc, impact: says(discImpact),
		},
		"grow": {role: api.Operator, forward: m.grow.hostOfGrowth, inspect: m.grow.inspectGrow, impact: says(growImpact)},

		// Backups.
		"backup": {
			role: api.Admin, line: typed("backup {vm} FILE"), forward: m.backups.hostOfBackup, inspect: m.backups.ofNewestCopy(m.backups.inspectBackup),
		},
		"restore": {role: api.Admin, line: typed("restore {vm} FILE"), confirm: confirm, inspect: m.backups.inspectRestore},
		"revert_snapshot": {
			role: api.Admin, line: revertLine, forward: m.backups.hostOfRevert, confirm: confirm, inspect: m.ofKnownVM(m.backups.inspectRevert),
		},
		"store_backup": {
			role: api.Operator, forward: m.backups.hostOfBackup, inspect: m.ofKnownVM(m.backups.ofNewestCopy(m.backups.inspectStoreBackup)),
			impact: says("{vm} is not interrupted. Its disks may be slower meanwhile."),
		},
		"restore_backup": {
			role: api.Admin, line: restoreBackupLine, locate: m.backups.locateBackup, confirm: confirmInPlace, form: formOfRestoreBackup,
			inspect: m.backups.inspectRestoreBackup,
		},
		"set_destination": {role: api.Admin, line: destinationLine, inspect: m.backups.inspectSetDestination, impact: says(noImpact)},

		// Snapshots.
		"take_snapshot": {
			role: api.Operator, forward: m.backups.hostOfBackup, inspect: m.ofKnownVM(m.backups.ofNewestCopy(m.backups.inspectTakeSnapshot)),
		},
		"delete_snapshot": {
			role: api.Admin, line: deleteSnapshotLine, confirm: confirm, plan: m.backups.planDeleteSnapshot, impact: says(noImpact),
		},

		// Recovery copies.
		"add_recovery": {
			role: api.Operator, adminIf: mapsBridges, line: addRecoveryLine,
			inspect: m.recovery.inspectAddRecovery, impact: says(addRecoveryImpact),
		},
		"remove_recovery": {role: api.Admin, line: typed("recovery remove {vm}"), plan: m.recovery.planRemoveRecovery, impact: says(noImpact)},
		"test_recovery":   {role: api.Operator, plan: m.recovery.planTestRecovery, impact: says(noImpact)},
		"fail_over":       {role: api.Admin, line: typed("recovery start {vm}"), confirm: confirm, inspect: m.recovery.inspectFailOver},
		"fail_back":       {role: api.Operator, inspect: m.recovery.inspectFailBack, impact: m.recovery.failBackImpact},

		// Members.
		"maintain":       {role: api.Operator, form: formOfMaintain, inspect: m.moves.inspectMaintain, impact: m.moves.evacuationImpact},
		"drop_twins":     {role: api.Operator, plan: m.moves.planDropTwins},
		"leave":          {role: api.Operator, inspect: m.moves.inspectLeave, impact: m.moves.leaveImpact},
		"resume":         {role: api.Operator, inspect: m.moves.inspectResume, impact: says(resumeImpact)},
		"clear":          {role: api.Operator, plan: m.planClear, impact: says(clearImpact)},
		"restart_daemon": {role: api.Admin, line: typed("upgrade {member}"), inspect: m.disruptions.inspectRestartDaemon},
		"drill":          {role: api.Admin, line: typed("drill {member}"), confirm: confirmDrill, inspect: m.disruptions.inspectDrill},

		// The members' machines.
		"update":        {role: api.Admin, line: machineLine, form: formOfUpdate, inspect: m.machines.inspectUpdate},
		"reboot_member": {role: api.Admin, line: machineLine, inspect: m.machines.inspectJob(m.machines.reboot)},
		"use_disks":     {role: api.Admin, line: machineLine, confirm: confirm, inspect: m.machines.inspectJob(m.machines.useDisks)},
		"add_bridge":    {role: api.Admin, line: machineLine, inspect: m.machines.inspectJob(m.machines.addBridge)},
		"add_link":      {role: api.Admin, line: machineLine, inspect: m.machines.inspectJob(m.machines.addLink)},
		"add_ssh_key":   {role: api.Admin, line: machineLine, inspect: m.machines.inspectJob(m.machines.addSSHKey)},
		"qualify":       {role: api.Admin, line: machineLine, forward: hostOfQualification, inspect: m.machines.inspectJob(m.machines.qualify)},

		// The whole pool.
		"power_down": {role: api.Admin, line: powerDownLine, confirm: m.disruptions.confirmPowerDown, inspect: m.disruptions.inspectPowerDown},

		// Policies and settings.
		"set": {
			role: api.Operator, adminIf: m.settings.maySetHost, line: setLine, obstacle: m.settings.refuseUnknownName,
			inspect: m.settings.inspectSet, impact: policyImpact,
		},
		"apart":    {role: api.Operator, inspect: m.settings.inspectApart, impact: policyImpact},
		"apply":    {role: api.Admin, line: applyLine, inspect: m.settings.inspectApply, impact: policyImpact},
		"place":    {role: api.Operator, inspect: m.admission.inspectPlace},
		"settings": {role: api.Admin, line: typed("settings KEY=VALUE"), plan: m.settings.planSettings, impact: says(noImpact)},
		"mute":     {role: api.Operator, plan: m.settings.planMute, impact: says(noImpact)},

		// Last resorts.
		"declare_dead": {role: api.Admin, line: typed("declare-dead {member}"), confirm: confirm, inspect: m.lastResort.inspectDeclareDead},
		"force_start": {
			role: api.Admin, line: typed("force-start {vm} --on {on}"), confirm: confirm, form: m.lastResort.formOfForceStart,
			inspect: m.lastResort.inspectForceStart,
		},
		"keep_copy": {role: api.Admin, line: typed("keep-copy {vm} --on {on}"), confirm: confirm, inspect: m.lastResort.inspectKeepCopy},
		"claim": {
			role: api.Admin, line: typed("claim {vm} {device} --on {on}"), forward: hostOfClaim, confirm: confirm, inspect: m.lastResort.inspectClaim,
		},
		"unclaim": {
			role: api.Admin, line: typed("unclaim {vm} --on {on}"), forward: hostOfUnclaim, inspect: m.lastResort.inspectUnclaim, impact: says(noImpact),
		},
		"discard_copy": { // sudo is suggested only if there is a copy to discard
			role: api.Admin, line: typed("discard-copy {vm} --on {on}"), obstacle: m.lastResort.refuseDiscardCopy, confirm: confirm,
			inspect: m.lastResort.inspectDiscardCopy,
		},
	}
}

// Requires says what a command asks of its caller, for the reference. name is that of its field in DoRequest.order. sometimesAdmin
// says that some of its requests need more than role. An unknown command has the role api.Nobody.
func Requires(name string) (role api.Role, sometimesAdmin, confirmed bool) {
	c := assemble(Config{}).runner.commands[name]
	return c.role, c.adminIf != nil, c.confirm != nil
}
