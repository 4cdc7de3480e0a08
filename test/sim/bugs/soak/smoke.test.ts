import '../../../tools/all-variants.ts'
import '../long/smoke.test.ts'
