// Package worker runs slow jobs in order, outside the node's loop. A Queue has a goroutine only while it has jobs.
package worker

import (
	"slices"
	"sync"
)

// Limit is how many jobs may wait in a Queue. The engine's windows keep far fewer under way, so reaching it is a defect.
const Limit = 1 << 14

// Queue runs jobs one after the other. Its methods may be called from any goroutine, and the zero value is ready for use.
type Queue struct {
	// Overflow is called when more than Limit jobs wait. It has to stop whoever adds them: no job is ever dropped, because
	// others wait for it. If it is nil, Add panics instead.
	Overflow func()

	mu   sync.Mutex
	jobs []job
	busy bool
}

type job struct {
	key string
	run func()
}

// Add appends a job. It never waits.
func (q *Queue) Add(run func()) { q.AddOnce("", run) }

// AddOnce is Add, unless a job with the same key is still waiting. Periodic jobs use it, so that they do not pile up behind one
// that hangs.
func (q *Queue) AddOnce(key string, run func()) {
	if q.add(key, run) {
		go q.work()
	}
}

// Run is Add for a goroutine that has nothing else to do. If the queue is idle, the caller does its work until it is idle again, which
// saves waking a thread.
func (q *Queue) Run(run func()) {
	if q.add("", run) {
		q.work()
	}
}

// add appends a job, and reports whether the queue needs a goroutine for it.
func (q *Queue) add(key string, run func()) (start bool) {
	q.mu.Lock()
	if key == "" || !slices.ContainsFunc(q.jobs, func(j job) bool { return j.key == key }) {
		q.jobs = append(q.jobs, job{key, run})
	}
	start, full := !q.busy, len(q.jobs) > Limit
	q.busy = true
	q.mu.Unlock()
	switch {
	case full && q.Overflow == nil:
		panic("worker: too many jobs are waiting")
	case full:
		q.Overflow()
	}
	return start
}

func (q *Queue) work() {
	for {
		q.mu.Lock()
		if len(q.jobs) == 0 {
			q.busy = false
			q.mu.Unlock()
			return
		}
		next := q.jobs[0]
		q.jobs[0], q.jobs = job{}, q.jobs[1:]
		q.mu.Unlock()
		next.run()
	}
}

// Wait returns when all jobs that were added before it are done.
func (q *Queue) Wait() {
	done := make(chan struct{})
	q.Add(func() { close(done) })
	<-done
}

// Idle reports whether no job is running or waiting.
func (q *Queue) Idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.busy
}
