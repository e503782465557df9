package service

import "fmt"

// change is a register that got a value.
type change struct {
	key   int
	value int64
}

// store holds the registers.
type store struct {
	values  [Keys]int64
	applied uint64 // operations since the start
}

// apply executes an operation. It returns the reply without its number, and appends what changed.
func (s *store) apply(r Request, changes []change) (string, []change) {
	s.applied++
	set := func(key int, value int64) {
		s.values[key] = value
		changes = append(changes, change{key, value})
	}
	reply := "ok"
	switch {
	case r.Op == Read:
		reply += fmt.Sprint(" ", s.values[r.Key])
	case r.Op == Balances:
		for _, added := range s.values[:r.Key+1] {
			reply += fmt.Sprint(" ", Opening+added)
		}
	case r.Op == CAS && s.values[r.Key] != r.Old, r.Op == Transfer && Opening+s.values[r.Key] < r.New:
		reply = "refused"
	case r.Op == Transfer:
		set(r.Key, s.values[r.Key]-r.New)
		set(r.To, s.values[r.To]+r.New)
	default:
		set(r.Key, r.New)
	}
	return reply, changes
}
