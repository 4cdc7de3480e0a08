import '../../../tools/all-variants.ts'
import '../slow/seeds.test.ts'
