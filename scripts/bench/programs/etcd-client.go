// The counterpart of application.ts for etcd: its Go client, over gRPC. The argument is the port of one member.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

type calls struct {
	Call                 string
	Callers, Keys, Bytes int
	ForMs                float64
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"127.0.0.1:" + os.Args[1]}})
	check(err)
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var line struct{ Input calls }
	for input.Decode(&line) == nil {
		check(output.Encode(run(client, line.Input)))
	}
}

func run(client *clientv3.Client, load calls) map[string]float64 {
	value := strings.Repeat("x", load.Bytes)
	results := make(chan []float64)
	began := time.Now()
	var sent int64
	for caller := 0; caller < load.Callers; caller++ {
		go func() {
			var latenciesMs []float64
			for msSince(began) < load.ForMs {
				key := "k" + strconv.Itoa(int(atomic.AddInt64(&sent, 1))%load.Keys)
				operation := clientv3.OpPut(key, value)
				if load.Call == "get" {
					operation = clientv3.OpGet(key)
				}
				called := time.Now()
				_, err := client.Do(context.Background(), operation)
				check(err)
				latenciesMs = append(latenciesMs, msSince(called))
			}
			results <- latenciesMs
		}()
	}
	var all []float64
	for caller := 0; caller < load.Callers; caller++ {
		all = append(all, <-results...)
	}
	elapsed := time.Since(began)
	sort.Float64s(all)
	return map[string]float64{
		"requests":  float64(len(all)),
		"perSecond": float64(len(all)) / elapsed.Seconds(),
		"p50Ms":     all[len(all)/2],
		"p99Ms":     all[len(all)*99/100],
		"longestMs": all[len(all)-1],
	}
}

func msSince(start time.Time) float64 {
	return time.Since(start).Seconds() * 1000
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
