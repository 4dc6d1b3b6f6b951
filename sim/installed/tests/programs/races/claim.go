// Two goroutines can both claim one job, because the look and the claim are two steps.
package main

import (
	"sync"
	"sync/atomic"
)

var isTaken atomic.Bool
var owners atomic.Int32

//go:noinline
func claim(done *sync.WaitGroup) {
	if !isTaken.Load() {
		isTaken.Store(true)
		owners.Add(1)
	}
	done.Done()
}

func main() {
	var done sync.WaitGroup
	done.Add(2)
	go claim(&done)
	go claim(&done)
	done.Wait()
	if owners.Load() != 1 {
		panic("the job has two owners")
	}
}
