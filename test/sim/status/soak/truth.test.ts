import '../../../tools/all-variants.ts'
import '../long/truth.test.ts'
