// Refunds what a balance has charged for one request. It's safe to repeat. New programs can call log.refund directly.
// The balance must count the topic "refund". Any other meter with that topic also gives back what it has counted.
const meterName = "wallet";

// log is a Client of the package oncelog.
export async function refund(log, customer, key) {
  const original = ["usage", `${customer}/${key}`];
  // A wrong meter must not look like a free request.
  const { topics } = await log.meter(meterName);
  const hasRefunds = (name) => (name.endsWith("*") ? "refund".startsWith(name.slice(0, -1)) : name === "refund");
  if (!topics.some(hasRefunds)) throw new Error(`the meter ${meterName} lacks the topic "refund": add it with "oncelog meter change"`);
  try {
    let receipt = await log.refund(...original, { dryRun: true });
    // The topic may also have the charges of another product.
    if (receipt.status === "refundable" && meterName in receipt.amounts) receipt = await log.refund(...original);
    // After a warning, some of the charge may remain.
    if (receipt.warnings.length > 0) throw new Error(receipt.warnings.map(({ detail }) => detail).join("; "));
  } catch (error) {
    if (!["no_charge", "negative_charge"].includes(error.problem?.code)) throw error;
    // What is only negative in another meter may be a sale that also credits its seller.
    if (error.problem.code === "negative_charge" && !error.message.includes(`the meter ${meterName},`)) {
      console.warn(`warning: skipped ${original[1]} in ${original[0]}: ${error.message}`);
    }
  }
}
