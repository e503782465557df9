// Package backup stores the backups that schedules and operators ask for, and finds them again. It also follows the schedules for snapshots.
//
//	policies ──► due? ──► Config.Write ──► folder, bucket or command ──► evidence ──► Record in the log ──► delete old backups
//
// A schedule is a policy, and only names its destination. The [Registry] looks that up in the host's own configuration, and then among
// the pool-wide folders, which have to be below a path that this configuration allows. So nobody but root decides where the daemon may
// write and what it runs.
//
// The host that has a VM makes its backups, one at a time for each destination. It
// goes by the VM's [Record] alone, so the next host or daemon makes a backup that a failover or a restart has interrupted.
// Each of a VM's destinations has its own [Standing] there. They take turns to read the disks, and one that hangs loses its turn.
//
// A backup is recorded only on evidence that it can be restored (R12):
//
//   - A file is read back past the page cache, from a folder whose file system is still mounted.
//   - A command's copy is read back by the destination's verify script.
//   - Without that script, one process has to read all of the backup, and the command must not print it. If that cannot be decided,
//     the backup is recorded with a warning, and no older one is deleted.
//   - An incremental backup's new pieces are read back from a folder, or verified by a bucket's server. The others are listed.
//
// Old backups are deleted only after that. An interruption can therefore cost one backup too many, but never one too few. Stored
// backups are checked again and again: see [Checks].
//
// The node's loop owns a Scheduler's state, and its methods are for the loop unless they say otherwise. The wiring calls New before it
// starts the node, and runs Scheduler.Run in a goroutine.
package backup
