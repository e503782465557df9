// Command countdirty counts the dirty pages of a domain 2,000 times, at the fastest rate of level ft. Xen pauses the domain each time.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"holdfast/xen/dom0/hypercall"
)

const counts, interval = 2000, 2 * time.Millisecond

func main() {
	id, err := strconv.ParseUint(os.Args[1], 10, 15)
	check(err)
	domain := hypercall.Domain(id)
	xen, err := hypercall.Open()
	check(err)
	check(xen.LogDirty(domain))
	began := time.Now()
	for n := range counts {
		time.Sleep(time.Until(began.Add(time.Duration(n) * interval)))
		_, err := xen.Dirty(domain)
		check(err)
	}
	fmt.Println(counts, "counts of dirty pages in", time.Since(began).Round(time.Millisecond))
	check(xen.LogOff(domain))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
