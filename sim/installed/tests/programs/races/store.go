// The store of store.c, with the same race.
package main

import (
	"bufio"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

type store struct {
	sync.Mutex
	table map[string]string
	log   [][]string
}

func isWrite(words []string) bool { return len(words) == 2 }

func (s *store) answer(words []string) string {
	s.Lock()
	defer s.Unlock()
	if isWrite(words) {
		s.log = append(s.log, words)
	}
	value := s.table[words[0]]
	for _, entry := range s.log {
		if entry[0] == words[0] {
			value = entry[1]
		}
	}
	return value
}

func (s *store) mergeLog() int {
	s.Lock()
	defer s.Unlock()
	for _, entry := range s.log {
		s.table[entry[0]] = entry[1]
	}
	return len(s.log)
}

func (s *store) clearLog(merged int) {
	s.Lock()
	defer s.Unlock()
	if len(os.Args) == 1 {
		merged = len(s.log)
	}
	s.log = s.log[merged:]
}

func (s *store) serve(link net.Conn) {
	defer link.Close()
	if line, err := bufio.NewReader(link).ReadString('\n'); err == nil {
		link.Write([]byte(s.answer(strings.Fields(line)) + "\n"))
	}
}

func main() {
	s := &store{table: map[string]string{}}
	listener, err := net.Listen("tcp", ":7000")
	if err != nil {
		panic(err)
	}
	go func() {
		for {
			time.Sleep(500 * time.Millisecond)
			s.clearLog(s.mergeLog())
		}
	}()
	for {
		if link, err := listener.Accept(); err == nil {
			go s.serve(link)
		}
	}
}
