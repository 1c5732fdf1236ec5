package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"
)

// BenchmarkRequest reports the processor time of a small request on a kept connection. That includes the client and the
// upstream, which therefore do little.
func BenchmarkRequest(b *testing.B) {
	const (
		request  = "GET / HTTP/1.1\r\nHost: " + site + "\r\n\r\n"
		response = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok"
	)

	upstream := must(net.Listen("tcp", "127.0.0.1:0"))
	defer upstream.Close()
	go answerAll(upstream, response)

	front := must(net.Listen("tcp", "127.0.0.1:0"))
	defer front.Close()
	file := must(front.(*net.TCPListener).File())
	defer file.Close()

	p := New(io.Discard, io.Discard)
	defer p.Close()
	p.Set(plainTableOf(netip.MustParseAddrPort(upstream.Addr().String())))
	if err := p.Listen([]*os.File{file}, nil); err != nil {
		b.Fatal(err)
	}

	client := must(net.Dial("tcp", front.Addr().String()))
	defer client.Close()
	responses := bufio.NewReader(client)

	start := processorTime()
	for b.Loop() {
		_, _ = io.WriteString(client, request)
		if got := resultOf(http.ReadResponse(responses, nil)); got.body != "ok" {
			b.Fatal(got)
		}
	}
	b.ReportMetric(float64(processorTime()-start)/float64(b.N), "cpu-ns/op")
}

// answerAll takes each read for one request.
func answerAll(l net.Listener, response string) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			for buffer := make([]byte, 4096); ; {
				if _, err := conn.Read(buffer); err != nil {
					return
				}
				_, _ = io.WriteString(conn, response)
			}
		}()
	}
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // the arguments are valid
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
