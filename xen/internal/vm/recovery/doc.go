// Package recovery moves a VM's writes to its recovery copy on a distant host, and keeps that copy's journal. Package dr of the engine
// decides what is sent and when the copy moves. This package has the data, and knows neither the engine's loop nor the guest.
//
//	 primary                                              recovery host
//	Keep, Send ─► Sender ══ one connection per VM ══► Receive ─► engine ─► Journal: Store ─► Seal ─► Apply ─► the copy
//	                 ▲                                   │
//	                 └───────────── receipts ────────────┘
//
// Entries are compressed once, and stay so in the journal. Zeros and discards have no data. An extent is first offered by its SHA-256,
// and only sent if the recovery copy has something else there. So a first copy that is begun again, or the full copy before a
// fail-back, sends only what differs.
//
// Entries travel in batches of a few milliseconds.
//
// A Sender's methods never wait, and may be called from any goroutine. A Journal belongs to one goroutine at a time.
package recovery
