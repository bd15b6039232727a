package main

import (
	"context"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// The request rates match etcd's own scenarios.
var workloads = map[string]struct {
	traffic.Traffic
	load *traffic.KeyValue
}{
	"etcd":       {traffic.EtcdPut, &traffic.KeyValueHigh},
	"lease":      {traffic.EtcdPutDeleteLease, &traffic.KeyValueMedium},
	"kubernetes": {traffic.Kubernetes, &traffic.KeyValueHigh},
}

// record sends traffic until standard input is closed, and saves what the clients saw in historyDir.
func record(logger *zap.Logger, historyDir, name string, endpoints []string) {
	workload, found := workloads[name]
	if !found {
		log.Fatalf("unknown traffic %q", name)
	}
	// With etcd's 200 ms, a busy machine leaves so many writes of unknown outcome that linearization times out.
	traffic.RequestTimeout = 2 * time.Second

	ctx := context.Background()
	ids := identity.NewIDProvider()
	clients := client.NewSet(ids, time.Now())
	check(traffic.CheckEmptyDatabaseAtStart(ctx, logger, endpoints, clients))

	var memberWatches, loops sync.WaitGroup
	lastRevision := make(chan int64, 1)
	memberWatches.Go(func() {
		check(client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: logger, Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: clients,
		}))
	})

	stop := make(chan struct{})
	keyValue := traffic.RunTrafficLoopParam{
		Finish:         stop,
		IDs:            ids,
		KeyStore:       traffic.NewKeyStore(10, "key"),
		LeaseIDStorage: identity.NewLeaseIDStorage(),
		QPSLimiter:     rate.NewLimiter(rate.Limit(workload.load.MaximalQPS), workload.load.BurstableQPS),
		Storage:        traffic.NewKubernetesStorage(),

		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(workload.load.MaxNonUniqueRequestConcurrency),
	}
	watch := traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, Finish: stop, Logger: logger,
		KeyStore: keyValue.KeyStore, QPSLimiter: keyValue.QPSLimiter, Storage: keyValue.Storage,
	}
	compaction := traffic.RunCompactLoopParam{Finish: stop, Period: traffic.CompactionDefault.Period}
	check(traffic.SimulateKeyValueTraffic(ctx, &loops, workload.load, endpoints, clients, workload, keyValue))
	check(traffic.SimulateWatchTraffic(ctx, &loops, &watch.Config, endpoints, clients, workload, watch))
	check(traffic.SimulateCompactionTraffic(ctx, &loops, &traffic.CompactionDefault, endpoints, clients, workload, compaction))

	must(io.Copy(io.Discard, os.Stdin))
	close(stop)
	hung := time.AfterFunc(time.Minute, func() { log.Fatal("a request or a watch still waits a minute after the faults") })
	loops.Wait()
	// The validation needs a last write that succeeds. The watch on each member must then reach it.
	lastRevision <- must(must(clients.NewClient(endpoints)).Put(ctx, "last", "write")).Header.Revision
	memberWatches.Wait()
	hung.Stop()

	detail := report.TrafficDetail{ExpectUniqueRevision: workload.ExpectUniqueRevision()}
	history := must(report.NewTestReport(logger, historyDir, nil, &detail))
	history.SetClientReports(clients.Reports())
	check(history.SaveEtcdData())
}
