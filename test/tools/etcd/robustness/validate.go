package main

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// validateHistory prints the validation results and operation counts as JSON.
func validateHistory(logger *zap.Logger, historyDir, requestsFile string) {
	reports := must(report.LoadClientReports(historyDir))
	config := validate.Config{ExpectRevisionUnique: must(report.LoadTrafficDetail(historyDir)).ExpectUniqueRevision}
	requests := persistedRequests(logger, requestsFile)
	outcomes := traffic.CalculateStats(reports, 0, math.MaxInt64)
	dropUnloggedFailures(reports, requests)
	result := validate.ValidateAndReturnVisualize(logger, config, reports, requests, 5*time.Minute)
	if search := result.Linearization; search.Status == validate.Failure {
		check(porcupine.VisualizePath(search.Model, search.Info, filepath.Join(historyDir, "history.html")))
	}

	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"results": map[string]string{
			"assumptions":   describe(result.Assumptions),
			"linearization": describe(result.Linearization.Result),
			"watch":         describe(result.Watch),
			"serializable":  describe(result.Serializable),
		},
		"counts": map[string]int{
			"succeeded":       outcomes.Successes,
			"failed":          outcomes.Failures,
			"persisted":       len(requests),
			"watchEvents":     traffic.CalculateWatchStats(reports, 0, math.MaxInt64).Events,
			"readsAtRevision": countReadsAtRevision(reports),
		},
	}))
}

// describe returns "Skipped" for a validation that did not run. etcd's Result.Error treats that as success.
func describe(result validate.Result) string {
	if result.Status == validate.Unknown {
		return "Skipped"
	}
	return result.String()
}

// countReadsAtRevision counts the responses that the serializable validation compares.
func countReadsAtRevision(reports []report.ClientReport) (count int) {
	for _, client := range reports {
		for _, operation := range client.KeyValue {
			read := operation.Input.(model.EtcdRequest).Range
			if read != nil && read.Revision != 0 && operation.Output.(model.MaybeEtcdResponse).Range != nil {
				count++
			}
		}
	}
	return count
}

// persistedRequests reads a JSON array of InternalRaftRequest. It passes them through a WAL, so that etcd's code
// translates them for its model.
func persistedRequests(logger *zap.Logger, requestsFile string) []model.EtcdRequest {
	var texts []json.RawMessage
	check(json.Unmarshal(must(os.ReadFile(requestsFile)), &texts))
	// A log starts with the leader's empty entry.
	entries := []*raftpb.Entry{{Index: new(uint64(1))}}
	for _, text := range texts {
		var request etcdserverpb.InternalRaftRequest
		check(protojson.Unmarshal(text, &request))
		entries = append(entries, &raftpb.Entry{Index: new(uint64(len(entries) + 1)), Data: must(proto.Marshal(&request))})
	}

	dataDir := must(os.MkdirTemp("", "wal-"))
	defer os.RemoveAll(dataDir)
	writer := must(wal.Create(logger, datadir.ToWALDir(dataDir), nil))
	check(writer.Save(&raftpb.HardState{Commit: new(uint64(len(entries)))}, entries))
	check(writer.Close())
	return must(report.PersistedRequests(logger, []string{dataDir}))
}
