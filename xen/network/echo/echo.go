// Package echo lets a host's kernel answer a question over UDP, without waking a process. Barriers use it: see runner.Tickets.
//
//	Asker ── question ──► NIC ──► BPF program ── looks it up ──► map ◄── Issue, Withdraw ── Responder
//	      ◄── answer ──── NIC ◄───────┘
//
// Both are random secrets, so nobody can obtain or forge an answer before its question is asked. The package does not protect them on
// their way from the Responder to the Asker.
//
// The answers end with the process of the Responder. It needs Linux 5.6 with the module cls_bpf.
package echo

import "slices"

const secretBytes = 16

type secret [secretBytes]byte

// Ticket is a question and its answer. It must be asked only once.
type Ticket struct{ question, answer secret }

// Encode returns the tickets as bytes, which have to be kept secret.
func Encode(tickets []Ticket) []byte {
	data := make([]byte, 0, 2*secretBytes*len(tickets))
	for _, t := range tickets {
		data = append(append(data, t.question[:]...), t.answer[:]...)
	}
	return data
}

// Decode is the inverse of Encode. It returns nil for data of another length.
func Decode(data []byte) (tickets []Ticket) {
	if len(data)%(2*secretBytes) != 0 {
		return nil
	}
	for pair := range slices.Chunk(data, 2*secretBytes) {
		tickets = append(tickets, Ticket{question: secret(pair), answer: secret(pair[secretBytes:])})
	}
	return tickets
}
