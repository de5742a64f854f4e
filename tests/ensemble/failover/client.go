// The workload of workload.py for go-zookeeper: client HOSTS PARENT...
//
// The library's calls block, so requests are pipelined by one goroutine per parent on a shared connection.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

func stopped() bool {
	_, err := os.Stat("stop")
	return err == nil
}

func work(conn *zk.Conn, parent string) {
	report := func(request string, err error, result func() any) {
		switch err {
		case nil:
			fmt.Println(parent, request, result())
		case zk.ErrBadVersion:
			fmt.Println(parent, request, "error -103")
		default:
			fmt.Println(parent, request, "error", err)
		}
	}
	value, acl, version := parent+"-value", zk.WorldACL(zk.PermAll), int32(0)
	for round := 0; !stopped(); round++ {
		path, err := conn.Create(fmt.Sprintf("%s/%d-", parent, 2*round), nil, zk.FlagSequence, acl)
		report("create", err, func() any { return path })
		for _, expected := range []int32{version, version + 2} {
			stat, err := conn.Set(value, nil, expected)
			report("set", err, func() any { return stat.Version })
		}
		results, err := conn.Multi(
			&zk.CheckVersionRequest{Path: value, Version: version + 1},
			&zk.CreateRequest{Path: fmt.Sprintf("%s/%d-", parent, 2*round+1), Acl: acl, Flags: zk.FlagSequence})
		report("multi", err, func() any { return results[1].String })
		path, err = conn.Sync(value)
		report("sync", err, func() any { return path })
		_, stat, watch, err := conn.GetW(value)
		report("get", err, func() any { return stat.Version })
		if err == nil {
			version = stat.Version
			go func() {
				if (<-watch).Type == zk.EventNodeDataChanged {
					fmt.Println(parent, "event")
				}
			}()
		}
	}
}

func main() {
	onEvent := func(event zk.Event) {
		if event.State == zk.StateDisconnected {
			fmt.Println("disconnected")
		}
	}
	conn, _, err := zk.Connect(strings.Split(os.Args[1], ","), 40*time.Second,
		zk.WithEventCallback(onEvent), zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		log.Fatal(err)
	}
	var workers sync.WaitGroup
	for _, parent := range os.Args[2:] {
		workers.Add(1)
		go func(parent string) {
			defer workers.Done()
			work(conn, parent)
		}(parent)
	}
	workers.Wait()
	fmt.Println("stopped")
	select {}
}
