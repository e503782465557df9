package journal

import (
	"errors"
	"fmt"
)

// tried is the name of the file that Try writes.
const tried = "try"

// Try makes something durable beside the journal, and returns why it cannot: the disk is full, or refuses to be written. It may run beside
// everything else, and takes as long as the disk does.
func (j *Journal) Try() error {
	file, err := j.storage.Create(tried)
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	_, err = file.Write(make([]byte, 4096))
	if err = errors.Join(err, file.Sync(), file.Close(), j.storage.Remove(tried)); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}
