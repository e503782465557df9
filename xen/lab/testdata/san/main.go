// Command san is shared storage for the lab's hosts, and a client that writes to a guest until it is gone.
//
//	san serve ADDRESS     exports a disk in memory over NBD, and prints the address of each writer that follows another one
//	san attach ADDRESS    makes that export the device /dev/san
//	san write ADDRESS     counts up register 5 of a guest until that stops answering, and prints the last acknowledged value
//	san read ADDRESS      prints that register
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"holdfast/xen/disk/nbd"
	"holdfast/xen/dom0/kernel"
)

const size = 64 << 20

func main() {
	map[string]func(string){"serve": serve, "attach": attach, "write": write, "read": read}[os.Args[1]](os.Args[2])
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func serve(address string) {
	var mu sync.Mutex
	disk, writer, listener := make([]byte, size), "", must(net.Listen("tcp", address))
	for {
		conn := must(listener.Accept())
		host := conn.RemoteAddr().(*net.TCPAddr).IP.String()
		export := &nbd.Export{Size: size, Room: nbd.NewRoom(4 * nbd.Largest), Handle: func(r *nbd.Request, _ bool) {
			var data []byte
			mu.Lock()
			switch r.Op {
			case nbd.Read:
				data = append(data, disk[r.Offset:][:r.Length]...)
			case nbd.Write:
				if copy(disk[r.Offset:], r.Data); writer != host {
					writer = host
					fmt.Println(host)
				}
			}
			mu.Unlock()
			r.Reply(nil, data)
		}}
		go func() { log.Print(export.Serve(context.Background(), conn)) }()
	}
}

// attach relays between TCP and the Unix socket that package kernel connects to.
func attach(address string) {
	const socket = "/run/san.sock"
	listener := must(net.Listen("unix", socket))
	go func() {
		if err := os.Symlink(must(kernel.Attach("san", socket, size, false)), "/dev/san"); err != nil {
			log.Fatal(err)
		}
	}()
	for {
		near, far := must(listener.Accept()), must(net.Dial("tcp", address))
		go func() { must(io.Copy(near, far)) }()
		go func() { must(io.Copy(far, near)) }()
	}
}

// ask sends a request to a guest, and returns the reply without its number.
func ask(conn net.Conn, request string) (string, error) {
	if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		return "", err
	}
	fmt.Fprintln(conn, 1, request)
	reply, err := bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(strings.TrimPrefix(reply, "1 ")), err
}

func write(address string) {
	conn := must(net.Dial("tcp", address))
	for value := 1; ; value++ {
		if reply, _ := ask(conn, fmt.Sprint("write 5 ", value)); reply != "ok" {
			fmt.Println(value - 1)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func read(address string) {
	fmt.Println(strings.TrimPrefix(must(ask(must(net.DialTimeout("tcp", address, 2*time.Second)), "read 5")), "ok "))
}
