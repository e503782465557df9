// Package repository keeps incremental, encrypted backups in a folder or an S3 bucket. xen/FORMATS.md specifies the format.
//
//	index ──► pages ──► pieces      an index for each backup, a page for each GiB of a disk, a piece for each MiB that is not zeros
//
// Pages and pieces are stored under their hash, and backups share those that have not changed. So each backup is complete by itself.
//
// The backups of one VM are a Series, and count their generations. Different series share nothing. Within one, no lock is needed
// even if a host that was cut off is still at work:
//
//   - A backup uses only what its parent uses, which is the newest backup, and objects in the folder of its own generation.
//   - A generation ends with an index, or when it is abandoned. A backup counts only if nothing else has ended its generation, or a
//     later one, by the time that its index is stored.
//   - Maintain deletes only unused objects of generations that have ended. No backup that counts can come to use them.
//
// An interrupted backup leaves objects in the next generation's folder, which the next attempt need not store again.
//
// A Repository keeps nothing of the Store in memory, and its methods may be called from any goroutine. They block on the Store.
package repository
