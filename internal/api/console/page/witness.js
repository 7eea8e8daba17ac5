/** Describes the witness, and counts it in the quorum. */

/**
 * @typedef {import('./connection.js').ClusterView} ClusterView
 * @typedef {object} Witness one member's view of the witness
 * @property {string} [id] set if the witness votes
 * @property {string} location
 * @property {string} state
 * @property {boolean} engaged whether the leader uses its vote in place of a member's
 * @property {boolean} single_copy whether acknowledged writes are on one disk only
 * @property {string} [waits_for] the member that has the writes that this one has missed
 * @property {string} [problem]
 * @property {string} [note]
 */

/**
 * Counts the votes of the members and the witness. spare is the number of further votes that the
 * cluster can lose; it is negative if there is no quorum.
 * @param {number} voters the number of voting members
 * @param {number} up how many of them are reachable
 * @param {Witness} [witness] a witness that votes
 */
export function countVotes(voters, up, witness) {
  const isUsable = witness && !witness.waits_for && (witness.engaged || !witness.problem);
  const quorum = Math.floor((voters + (witness ? 1 : 0)) / 2) + 1;
  return { quorum, spare: up + (isUsable ? 1 : 0) - quorum };
}

/** The cluster's witness, if it votes. @param {Pick<ClusterView, 'witness'> | null} view */
export const votingWitness = (view) => (view?.witness?.id ? view.witness : undefined);

/** Summarizes the witness in one sentence. @param {Witness} witness */
export const describeWitness = ({ state, location, id, engaged, single_copy }) =>
  `Witness at ${location}: ${state}` +
  (id ? (engaged ? ', engaged' : ', not engaged') : '') +
  (single_copy ? '; writes are on one disk only.' : '.');
