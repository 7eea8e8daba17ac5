/**
 * The types of the JSON fields that page.js reads. Each type names its Go counterpart. This file is
 * only for the type checker, and is not part of the report.
 *
 * Fields that end in _ns are nanoseconds, and timestamps are in RFC 3339 format.
 */

/**
 * @typedef {object} Result runner.Result, or the title and the run of hammer.Result.WriteReport
 * @property {Run[]} runs
 * @property {Member[]} members page.js sets it to [] if it is missing
 * @property {string} [title]
 * @property {boolean} [interrupted]
 * @property {string} [interrupted_by]
 * @property {string} [command]
 * @property {Machine} [machine]
 * @property {string} [lab]
 * @property {Spread[]} [spread]
 * @property {{systems: [string, string], ratios: Ratio[]}} [comparison]
 */

/**
 * @typedef {object} Machine runner.Machine
 * @property {string} version
 * @property {string} system
 * @property {string} [processor]
 * @property {number} processors
 * @property {number} [memory_bytes]
 * @property {number} [network_bytes_per_second]
 */

/**
 * @typedef {object} Member runner.Member
 * @property {string} endpoint
 * @property {string} [name]
 * @property {string} [id]
 * @property {string} [cluster]
 * @property {string} [version]
 * @property {string} [kvorum_version]
 * @property {boolean} leader
 * @property {boolean} here
 * @property {string[]} [flags]
 * @property {string} [error]
 */

/**
 * @typedef {object} Workload the fields that a Run and a Spread share
 * @property {number} clients
 * @property {number} [rate]
 * @property {number} value_min_bytes
 * @property {number} value_max_bytes
 * @property {{nodes: number, pods: number}} [kubernetes] only in a Run
 */

/**
 * runner.Run. The run of a Result with a title has only the Measurements, and page.js reads its
 * other required fields only if mix is set.
 * @typedef {Measurements & Workload & RunDetails} Run
 */

/**
 * @typedef {object} RunDetails
 * @property {Process[]} processes page.js sets it to [] if it is missing
 * @property {string} [system]
 * @property {number} [round]
 * @property {number} connections
 * @property {string} [mix]
 * @property {boolean} [rest]
 * @property {number} keys
 * @property {string} distribution
 * @property {string} [limit]
 * @property {string} [not_durable]
 * @property {Fault[]} [faults]
 * @property {string[]} [no_faults]
 * @property {boolean} [interrupted]
 * @property {string} [interrupted_by]
 * @property {string[]} [summary]
 * @property {Verdict} [verdict]
 */

/**
 * @typedef {object} Measurements hammer.Result
 * @property {string} started
 * @property {number} elapsed_ns
 * @property {{took_ns: number, steady: boolean, spread: number}} warm_up
 * @property {number} unsent
 * @property {Figures} all
 * @property {Figures[]} kinds
 * @property {Interval[]} intervals
 * @property {{text: string, count: number, unknown: boolean}[] | null} errors
 */

/**
 * @typedef {object} Figures hammer.Figures
 * @property {string} kind
 * @property {number} done
 * @property {number} refused
 * @property {number} unknown
 * @property {number} throughput_per_second
 * @property {Latency} latency
 * @property {Latency} answered
 * @property {{up_to_ns: number, count: number}[]} histogram
 */

/**
 * hammer.Latency
 * @typedef {Record<`${'min' | 'mean' | 'p50' | 'p90' | 'p99' | 'p999' | 'max'}_ns`,
 *   number>} Latency
 */

/**
 * @typedef {object} Interval hammer.Interval
 * @property {number} at_ns
 * @property {boolean} [warm_up]
 * @property {number} length_ns
 * @property {number} done
 * @property {number} refused
 * @property {number} unknown
 * @property {Latency} latency
 */

/**
 * @typedef {object} Process resources.Process
 * @property {string} name
 * @property {Reading[] | null} readings
 * @property {{at: string, text: string}[] | null} events
 */

/**
 * @typedef {object} Reading resources.Reading
 * @property {string} at
 * @property {number} length_ns
 * @property {number} cpu
 * @property {number} [machine_cpu]
 * @property {number} resident_bytes
 * @property {number} syncs_per_second
 * @property {number} sync_ns
 * @property {number} log_bytes_per_second
 * @property {number} received_bytes_per_second
 * @property {number} sent_bytes_per_second
 */

/**
 * @typedef {object} Fault faults.Fault
 * @property {string} kind
 * @property {string[]} members
 * @property {string} began
 * @property {string} ended
 * @property {string} text
 * @property {string} [seen]
 * @property {string} [error]
 */

/**
 * @typedef {object} Verdict checker.Verdict
 * @property {number} operations
 * @property {number} unknown
 * @property {number} events
 * @property {number} leases
 * @property {number} holds
 * @property {number} sampled_keys
 * @property {number} undecided_keys
 * @property {string[]} [notes]
 * @property {string} [unjudged]
 * @property {{promise: string, reason: string, evidence: Evidence[]}[]} violations
 */

/**
 * @typedef {object} Evidence checker.Evidence
 * @property {string} who
 * @property {string} what
 * @property {number} from_ns
 * @property {number} to_ns
 * @property {boolean} [open]
 */

/** @typedef {{median: number, least: number, most: number}} Span runner.Span */

/**
 * runner.Spread
 * @typedef {Workload & {runs: number, errors: number} &
 *   Record<'throughput_per_second' | 'p50_ms' | 'p99_ms', Span>} Spread
 */

/**
 * runner.Ratio. The Span is that of B/A.
 * @typedef {Span & {figure: string} &
 *   Record<'a' | 'a_least' | 'a_most' | 'b' | 'b_least' | 'b_most', number>} Ratio
 */

export {};
