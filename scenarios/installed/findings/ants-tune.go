// Shows that ants loses a wake-up: growing a full pool with Tune must release a Submit that waits for room.
//
// Run it with `go run` in a checkout of ants, on a host with at least two CPUs. It races the two calls, and exits with
// status 1 if a Submit stays blocked. See FINDINGS.md.
package main

import (
	"fmt"
	"math/rand"
	"os"
	"sync/atomic"
	"time"

	"github.com/panjf2000/ants/v2"
)

func round(number int) {
	pool, _ := ants.NewPool(1)
	defer pool.Release()
	hold := make(chan struct{})
	defer close(hold)
	_ = pool.Submit(func() { <-hold }) // takes the only slot

	var started atomic.Bool
	accepted := make(chan struct{})
	go func() {
		started.Store(true)
		_ = pool.Submit(func() {})
		close(accepted)
	}()
	for !started.Load() {
	}
	for i := rand.Intn(200); i > 0; i-- { // vary the gap between the calls
		started.Load()
	}
	pool.Tune(2)

	select {
	case <-accepted:
	case <-time.After(5 * time.Second):
		fmt.Printf("round %d: Submit is still blocked 5s after Tune(2): Cap=%d Running=%d Free=%d Waiting=%d\n",
			number, pool.Cap(), pool.Running(), pool.Free(), pool.Waiting())
		os.Exit(1)
	}
}

func main() {
	rounds := 0
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); {
		rounds++
		round(rounds)
	}
	fmt.Println("no lost wake-up in", rounds, "rounds")
}
