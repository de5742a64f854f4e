// Sends requests with the Go client. driver.py describes the input and the output.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

var codes = map[error]int{nil: 0, zk.ErrConnectionClosed: -4, zk.ErrNoServer: -4, zk.ErrNoNode: -101, zk.ErrNodeExists: -110}

func codeOf(err error) int {
	code, isKnown := codes[err]
	if _, isNetwork := err.(net.Error); isNetwork {
		return -4
	}
	if !isKnown {
		if _, other := fmt.Sscanf(err.Error(), "unknown error: %d", &code); other != nil {
			panic(err)
		}
	}
	return code
}

func send(conn *zk.Conn, op, path string, value []byte) {
	var data []byte
	var events <-chan zk.Event
	var err error

	switch op {
	case "create":
		_, err = conn.Create(path, value, 0, zk.WorldACL(zk.PermAll))
	case "ephemeral":
		_, err = conn.Create(path, value, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	case "set":
		_, err = conn.Set(path, value, -1)
	case "delete":
		err = conn.Delete(path, -1)
	case "get":
		data, _, err = conn.Get(path)
	case "watch":
		data, _, events, err = conn.GetW(path)
	default:
		panic(op)
	}

	fmt.Println("result", op, path, codeOf(err), string(data))
	if events != nil {
		fmt.Println("event", int((<-events).Type), path)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	conn, _, err := zk.Connect(strings.Split(os.Args[1], ","), 300*time.Second)
	if err != nil {
		panic(err)
	}

	// The relay expects a setWatches after every reconnect.
	if _, _, _, err := conn.ExistsW("/never-created"); err != nil {
		panic(err)
	}

	for batches := bufio.NewScanner(must(os.Open("batches"))); batches.Scan(); {
		for lines := bufio.NewScanner(strings.NewReader(string(must(os.ReadFile(batches.Text()))))); lines.Scan(); {
			// The library has only blocking calls, so a pipeline takes a goroutine for each request.
			words := strings.Split(lines.Text(), " ")
			go send(conn, words[0], words[1], []byte(words[2]))
			runtime.Gosched()
		}
	}
}
