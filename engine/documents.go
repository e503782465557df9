package engine

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// sayDocument tells the runner that the command has written or removed documents.
func (n *Node) sayDocument(change *pool.Change) {
	for _, write := range change.Writes() {
		n.sayChanged(write.DocumentKey())
	}
}

func (n *Node) sayChanged(key model.DocumentKey) {
	n.out.Notify(model.NoticeDocument, key.VM, key.Node).Number = key.Number
}

// compareDocuments tells the runner which documents a snapshot has changed.
func (n *Node) compareDocuments(before *pool.State) {
	for _, d := range n.pool.Documents() {
		if before.Document(d.DocumentKey).Revision != d.Revision {
			n.sayChanged(d.DocumentKey)
		}
	}
	for _, d := range before.Documents() {
		if n.pool.Document(d.DocumentKey).Revision == 0 {
			n.sayChanged(d.DocumentKey)
		}
	}
}
