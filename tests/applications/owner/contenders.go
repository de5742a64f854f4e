// Contends for the Go client's lock. Prints "PATH holder|waiting SESSION" in queue order, and then waits to be killed.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func main() {
	for count, state := range []string{"holder", "waiting", "waiting"} {
		conn, _, err := zk.Connect([]string{os.Args[1]}, 30*time.Second, zk.WithLogInfo(false))
		if err != nil {
			panic(err)
		}
		go func(state string) {
			if err := zk.NewLock(conn, "/go", zk.WorldACL(zk.PermAll)).Lock(); err != nil || state != "holder" {
				panic(fmt.Sprint("the lock returned: ", err))
			}
		}(state)
		for children := []string{}; len(children) <= count; time.Sleep(10 * time.Millisecond) {
			children, _, _ = conn.Children("/go")
		}
		fmt.Printf("/go %s 0x%x\n", state, uint64(conn.SessionID()))
	}
	fmt.Println("ready")
	time.Sleep(time.Hour)
}
