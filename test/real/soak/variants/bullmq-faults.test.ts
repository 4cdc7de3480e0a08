import '../../../tools/all-variants.ts'
import '../../long/bullmq/faults.test.ts'
