// Each round takes the Go client's lock under new parents. Any error but a lost connection ends the process.
package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

func main() {
	conn, _, err := zk.Connect(strings.Split(os.Args[1], ","), 30*time.Second)
	if err != nil {
		panic(err)
	}

	for n := 0; ; n++ {
		lock := zk.NewLock(conn, fmt.Sprintf("/go/%d/lock", n), zk.WorldACL(zk.PermAll))
		err := lock.Lock()
		if err == nil {
			err = lock.Unlock()
		}

		if err == nil {
			fmt.Println("\nround", n)
		} else if err != zk.ErrConnectionClosed && err != zk.ErrNoServer {
			panic(err)
		}
		time.Sleep(time.Second)
	}
}
