//go:build !amd64

package probe

import "errors"

func readPort(uint16) (uint32, error) { return 0, errors.ErrUnsupported }
