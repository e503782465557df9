package nonblock

// Read is read(2) for a non-blocking socket that package net does not manage. b must not be empty.
func Read(socket int, b []byte) (int, error) { return read(uintptr(socket), b) }

// Write is write(2) likewise.
func Write(socket int, b []byte) (int, error) { return write(uintptr(socket), b) }
