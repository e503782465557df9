// Package backup makes the backups that the VMs' schedules ask for.
//
//	policies ──► due? ──► Config.Write ──► folder or command ──► Record in the log ──► delete old backups
//
// A schedule is a policy, and only names its destination. What that is stands in each host's own configuration, so nobody but root
// decides where the daemon writes and what it runs. The host that has a VM makes its backups, one at a time for each destination. It
// goes by the VM's [Record] alone, so the next host or daemon makes a backup that a failover or a restart has interrupted.
//
// A backup is recorded only when it is durable, and old ones are deleted only after that. An interruption can therefore cost one
// backup too many, but never one too few.
//
// The node's loop owns a Scheduler's state, and its methods are for the loop unless they say otherwise. The wiring calls New before it
// starts the node, and runs Scheduler.Run in a goroutine.
package backup
