package daemon

import "sync"

// worker does jobs one after the other, beside the loop. To add one never waits.
type worker struct {
	mu   sync.Mutex
	jobs []func()
	busy bool
}

// add puts a job behind the others.
func (w *worker) add(job func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.jobs = append(w.jobs, job)
	if !w.busy {
		w.busy = true
		go w.work()
	}
}

// work ends when nothing is left to do.
func (w *worker) work() {
	for {
		w.mu.Lock()
		if len(w.jobs) == 0 {
			w.busy = false
			w.mu.Unlock()
			return
		}
		job := w.jobs[0]
		w.jobs[0], w.jobs = nil, w.jobs[1:]
		w.mu.Unlock()
		job()
	}
}

// wait returns when everything that was added before is done.
func (w *worker) wait() {
	done := make(chan struct{})
	w.add(func() { close(done) })
	<-done
}

// idle reports whether no job is running or waiting.
func (w *worker) idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.busy
}
